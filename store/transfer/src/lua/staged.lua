-- Executes a command whose arguments are concatenated in KEYS[1]. ARGV has their lengths.
local args = {}
local at = 0
for index, length in ipairs(ARGV) do
    args[index] = length == '0' and '' or redis.call('GETRANGE', KEYS[1], at, at + length - 1)
    at = at + length
end
redis.call('DEL', KEYS[1])
redis.call(unpack(args))
