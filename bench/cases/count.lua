
-- Appended to classify.lua: counts requests by version, route, unit, ending and latency, as ombre does. Lua sees no
-- response flags, attempts or final cluster, and it reports nothing, so it does less.

local counts, cells, total = {}, 0, 0

function remember(handle, route, version, decided, unit)
  local fingerprint = unit and tonumber(rshift(xxh64(unit, bit.bnot(SEED)), 40)) or 0
  local metadata = handle:streamInfo():dynamicMetadata()
  metadata:set("ombre", "request", version .. route .. (decided and "+" or "-") .. fingerprint)
  metadata:set("ombre", "start", handle:timestamp())
end

function envoy_on_response(handle)
  local remembered = handle:streamInfo():dynamicMetadata():get("ombre")
  local headers = handle:headers()
  -- Requests of no service show the benchmark that the others were counted.
  if not remembered then return headers:add("x-bench-counted", total) end
  local ending, kind = headers:get(":status"), headers:get("content-type")
  local is_call = kind and kind:sub(1, 16) == "application/grpc"
  local answered = (is_call or kind == "text/event-stream") and handle:timestamp()
  if is_call then ending = headers:get("grpc-status") or ending end
  for _ in handle:bodyChunks() do end
  local trailers = is_call and handle:trailers()
  if trailers then ending = trailers:get("grpc-status") or ending end
  answered = answered or handle:timestamp()
  local key = remembered.request .. ending .. math.floor(4 * math.log(answered - remembered.start + 1, 2))
  if not counts[key] then cells = cells + 1 end
  counts[key], total = (counts[key] or 0) + 1, total + 1
  if cells > 4096 then counts, cells = {}, 0 end
end
