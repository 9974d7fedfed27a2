
-- Appended to classify.lua: counts requests by version, route, unit, ending and latency, as ombre does. Lua sees no
-- response flags, attempts or final cluster, and it reports nothing, so it does less.

local counts, cells = {}, 0

function remember(handle, route, version, decided, unit)
  local fingerprint = unit and tonumber(rshift(xxh64(unit, bit.bnot(SEED)), 40)) or 0
  local metadata = handle:streamInfo():dynamicMetadata()
  metadata:set("ombre", "request", version .. route .. (decided and "+" or "-") .. fingerprint)
  metadata:set("ombre", "start", handle:timestamp())
end

function envoy_on_response(handle)
  local remembered = handle:streamInfo():dynamicMetadata():get("ombre")
  if not remembered then return end
  local headers = handle:headers()
  local ending, kind = headers:get(":status"), headers:get("content-type")
  local answered = handle:timestamp()
  for _ in handle:bodyChunks() do end
  if kind ~= "text/event-stream" then answered = handle:timestamp() end
  local key = remembered.request .. ending .. math.floor(4 * math.log(answered - remembered.start + 1, 2))
  if not counts[key] then cells = cells + 1 end
  counts[key] = (counts[key] or 0) + 1
  if cells > 4096 then counts, cells = {}, 0 end
end
