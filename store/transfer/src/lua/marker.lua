-- The steps around a batch. KEYS[1] is the marker, ARGV[1] the step, and ARGV[2] a position.
local marker = redis.call('GET', KEYS[1])
if ARGV[1] == 'fence' then
    if (marker or '') ~= ARGV[2] then
        -- The marker is watched, so this aborts the transaction that follows.
        redis.call('SET', KEYS[1], marker or '')
        if not marker then redis.call('DEL', KEYS[1]) end
    end
    return marker or ''
end

local info = redis.call('INFO', 'memory', 'stats')
local function field(name) return string.match(info, '\n' .. name .. ':(%d+)') end
local errors = field('total_error_replies')
local evictions = field('evicted_keys')
local outcome = ARGV[2]
if ARGV[1] == 'open' then
    outcome = errors .. ' ' .. evictions
elseif string.match(marker or '', ' (%d+)') ~= evictions or field('maxmemory') - field('used_memory') < 16384 then
    -- The margin keeps the marker and the scripts from causing an eviction between two batches.
    outcome = 'full'
elseif string.match(marker, '%d+') ~= errors then
    outcome = 'refused'
end
redis.call('SET', KEYS[1], outcome)
return outcome
