-- Evaluates the expression in ARGV[1], and describes all its results or its error.
local function show(value)
  if type(value) == 'number' then return value ~= value and 'nan' or ('%.17g'):format(value) end
  if type(value) == 'string' then return '<' .. value .. '>' end
  if type(value) == 'boolean' then return tostring(value) end
  if type(value) ~= 'table' then return type(value) end
  local entries = {}
  for key, item in pairs(value) do entries[#entries + 1] = show(key) .. '=' .. show(item) end
  table.sort(entries)
  return '{' .. table.concat(entries, ' ') .. '}'
end

local function all(...)
  local results = {...}
  for n = 1, select('#', ...) do results[n] = show(results[n]) end
  return table.concat(results, ' ')
end

local function collect(iterator)
  local rounds = {}
  for first, second in iterator do rounds[#rounds + 1] = {first, second} end
  return rounds
end

local function after(name, list, ...) return list, table[name](list, ...) end

local function nest(depth, value)
  for _ = 1, depth do value = {value} end
  return value
end

local source = 'local all, collect, after, nest = ... return all(' .. ARGV[1] .. ')'
return (select(2, pcall(assert(loadstring(source, '=test')), all, collect, after, nest)))
