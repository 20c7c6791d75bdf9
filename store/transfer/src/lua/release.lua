-- Restores the times of expiry in one page of keys. ARGV has the cursor, the delay and the horizon.
local page = redis.call('SCAN', ARGV[1], 'COUNT', 5000)
local delay = tonumber(ARGV[2])
local horizon = tonumber(ARGV[3])
for _, key in ipairs(page[2]) do
    local time = redis.call('PEXPIRETIME', key) - delay
    if time >= 0 and time < horizon then redis.call('PEXPIREAT', key, time) end
end
return page[1]
