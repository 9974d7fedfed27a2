-- The demo policy (envoy/demo-policy.yaml), written by hand for Envoy's Lua filter. It makes the same
-- decisions and sets the same headers as ombre. The benchmark sets OWN_HASH to true or false. With true,
-- the script buckets users by a 32-bit hash, which is fastest in LuaJIT but puts other users into the 20 %
-- than ombre does. With false, it computes ombre's XXH64.

local ffi = require("ffi")
local bit = require("bit")
local bxor, rol, rshift, tobit = bit.bxor, bit.rol, bit.rshift, bit.tobit
local cast = ffi.cast

local OWN_HASH = @OWN_HASH@
local SHARE = 20000 -- of 100,000 slots

local V1 = { name = "v1", cluster = "demo_v1", version = "v1.0", stage = "prod", build = "bld-9a3f2e1" }
local V2 = { name = "v2", cluster = "demo_v2", version = "v2.0", stage = "canary", build = "bld-b71c004" }
local VARY = "x-user-id, cookie, accept, x-api-version, x-envoy-traffic-color, baggage"

local P1, P2, P3 = 0x9E3779B185EBCA87ULL, 0xC2B2AE3D27D4EB4FULL, 0x165667B19E3779F9ULL
local P4, P5 = 0x85EBCA77C2B2AE63ULL, 0x27D4EB2F165667C5ULL
local u8p, u32p, u64p = ffi.typeof("const uint8_t *"), ffi.typeof("const uint32_t *"), ffi.typeof("const uint64_t *")

local function round(sum, lane) return rol(sum + lane * P2, 31) * P1 end

local function merge(hash, lane) return bxor(hash, round(0ULL, lane)) * P1 + P4 end

local function xxh64(text, seed)
  local bytes, length, at = cast(u8p, text), #text, 0
  local hash
  if length >= 32 then
    local a, b, c, d = seed + P1 + P2, seed + P2, seed, seed - P1
    repeat
      local lanes = cast(u64p, bytes + at)
      a, b, c, d = round(a, lanes[0]), round(b, lanes[1]), round(c, lanes[2]), round(d, lanes[3])
      at = at + 32
    until at + 32 > length
    hash = rol(a, 1) + rol(b, 7) + rol(c, 12) + rol(d, 18)
    hash = merge(merge(merge(merge(hash, a), b), c), d)
  else
    hash = seed + P5
  end
  hash = hash + length
  while at + 8 <= length do
    hash = rol(bxor(hash, round(0ULL, cast(u64p, bytes + at)[0])), 27) * P1 + P4
    at = at + 8
  end
  if at + 4 <= length then
    hash = rol(bxor(hash, cast(u32p, bytes + at)[0] * P1), 23) * P2 + P3
    at = at + 4
  end
  while at < length do
    hash = rol(bxor(hash, bytes[at] * P5), 11) * P1
    at = at + 1
  end
  hash = bxor(hash, rshift(hash, 33)) * P2
  hash = bxor(hash, rshift(hash, 29)) * P3
  return bxor(hash, rshift(hash, 32))
end

local SEED = xxh64("rollout\31shop/v2/bld-b71c004", 0ULL)

local function slot(unit)
  if not OWN_HASH then
    return tonumber(rshift(rshift(xxh64(unit, SEED), 32) * 100000ULL, 32))
  end
  -- FNV-1a of 32 bits; the multiplication by shifts, since a double holds 53.
  local hash = tobit(0x811C9DC5)
  for at = 1, #unit do
    hash = bxor(hash, unit:byte(at))
    hash = tobit(hash + bit.lshift(hash, 1) + bit.lshift(hash, 4) + bit.lshift(hash, 7) + bit.lshift(hash, 8) + bit.lshift(hash, 24))
  end
  return (hash % 4294967296) % 100000
end

-- The version that serves a request for these numbers.
local function serving(major, minor)
  major, minor = tonumber(major), tonumber(minor)
  if major == 1 and (minor or 0) == 0 then return V1 end
  if major == 2 and (minor or 0) == 0 then return V2 end
end

-- The second result says whether the text is a version. A third number does not count, and in the query it makes the text none.
local function version(text, place)
  local major, minor = text:match("^[vV]?(%d+)%.?(%d*)$")
  if not major and place ~= "query" then major, minor = text:match("^[vV]?(%d+)%.(%d+)%.%d+$") end
  if not major or text:sub(-1) == "." then return nil, false end
  return serving(major, minor), true
end

-- The most preferred version that Accept names; true as second result when it names any.
local function accepted(accept)
  if not accept:find("application/vnd.", 1, true) then return nil, false end
  local best, weight, named = nil, 0, false
  for range in accept:gmatch("[^,]+") do
    local vendor, asked, minor = range:match("application/vnd%.([^.+;]+)%.v(%d+)%.?(%d*)")
    if not asked then vendor, asked, minor = range:match("application/vnd%.([^+;]+)%+v(%d+)%.?(%d*)") end
    if asked and (vendor == "api" or vendor == "shop") then
      local q = tonumber(range:match(";%s*q=([%d.]+)")) or 1
      local found = serving(asked, minor)
      named = named or q > 0
      if found and q > weight then best, weight = found, q end
    end
  end
  return best, named
end

local function cookie(cookies, name)
  if not cookies then return nil end
  local at, stop = cookies:find(name .. "=", 1, true)
  while at do
    if at == 1 or cookies:byte(at - 1) == 32 or cookies:byte(at - 1) == 59 then
      return cookies:match("^[^;]*", stop + 1)
    end
    at, stop = cookies:find(name .. "=", stop, true)
  end
end

local function parameter(query, name)
  if query == "" then return nil end
  return ("&" .. query):match("&" .. name .. "=([^&]*)")
end

local function wanted(headers, in_path, query)
  local accept = headers:get("accept")
  if accept then
    local found, named = accepted(accept)
    if named then return found, "accept" end
  end
  for _, place in ipairs({ "path", "header", "query" }) do
    local text
    if place == "path" then text = in_path
    elseif place == "header" then text = headers:get("x-api-version")
    else text = parameter(query, "version") end
    if text and (place ~= "query" or text:byte() == 118) then
      local found, is_version = version(text, place)
      if is_version then return found, place end
    end
  end
end

local function valid(color)
  return color and #color <= 32 and color:find("^[a-z0-9-]+$") and color or nil
end

local function traffic_color(headers, cookies, query, baggage)
  local color = valid(headers:get("x-envoy-traffic-color"))
  if color then return color, "header" end
  color = baggage and valid(("," .. baggage):match(",%s*traffic%-color=([^,;%s]*)"))
  if color then return color, "baggage" end
  color = valid(cookie(cookies, "traffic_color"))
  if color then return color, "cookie" end
  color = valid(parameter(query, "traffic_color")) or parameter(query, "color") == "canary-v2" and "canary-v2"
  if color then return color, "query" end
  return "prod"
end

local function mint()
  return string.format("%08x%08x%08x%08x", math.random(0, 0xffffffff), math.random(0, 0xffffffff), math.random(0, 0xffffffff), math.random(0, 0xffffffff))
end

local function usable(unit)
  return unit and #unit >= 1 and #unit <= 256 and unit or nil
end

function envoy_on_request(handle)
  local headers = handle:headers()
  local target = headers:get(":path")
  local question = target:find("?", 1, true)
  local path, query = target, ""
  if question then path, query = target:sub(1, question - 1), target:sub(question + 1) end

  local route, in_path
  if path:sub(1, 5) == "/api/" then
    route, in_path = "shop-api", path:match("^[^/]*", 6)
  elseif path == "/shop" or path:sub(1, 6) == "/shop/" then
    route = "shop-pages"
  else
    return
  end

  local cookies, baggage = headers:get("cookie"), headers:get("baggage")
  local color, source = traffic_color(headers, cookies, query, baggage)
  local minted, share
  local function in_share()
    if share == nil then
      local unit = usable(headers:get("x-user-id")) or usable(cookie(cookies, "ombre_uid"))
      if not unit then
        minted = mint()
        unit = minted
      end
      share = slot(unit) < SHARE
    end
    return share
  end
  local chosen, reason = wanted(headers, in_path, query)
  if reason then
    if not chosen then chosen, reason = V1, "unknown_version" end
  elseif color == "canary-v2" then
    chosen, reason = V2, "color"
  elseif in_share() then
    chosen, reason = V2, "rollout"
  else
    chosen, reason = V1, "default"
  end

  if remember then
    local unit = minted or usable(headers:get("x-user-id")) or usable(cookie(cookies, "ombre_uid"))
    remember(handle, route, chosen.name, share ~= nil, unit)
  end
  headers:replace("x-ombre-cluster", chosen.cluster)
  headers:replace("x-ombre-decision", "route=" .. route .. ";version=" .. chosen.name .. ";reason=" .. reason)
  if source ~= "header" then headers:replace("x-envoy-traffic-color", color) end
  if source and source ~= "baggage" then
    headers:replace("baggage", "traffic-color=" .. color .. (baggage and "," .. baggage or ""))
  end
  headers:replace("x-api-version", chosen.version)
  headers:replace("x-env-stage", chosen.stage)
  headers:replace("x-ombre-build-id", chosen.build)
  local method = headers:get(":method")
  if method == "GET" or method == "HEAD" then
    headers:replace("x-ombre-vary", VARY)
    if minted or reason == "color" and source ~= "query" then headers:replace("x-ombre-cache-control", "private") end
  end
  if minted then
    headers:replace("cookie", (cookies and cookies .. "; " or "") .. "ombre_uid=" .. minted)
    headers:replace("x-ombre-set-cookie", "ombre_uid=" .. minted .. "; Max-Age=31536000; Path=/; HttpOnly; SameSite=Lax")
  end
end
