<?php
// PHP's sessions for clients.py, which describes the arguments.

function same(mixed $found, mixed $expected): void
{
    if ($found !== $expected) {
        throw new Exception('found ' . json_encode($found) . ', expected ' . json_encode($expected));
    }
}

// The session handler reports failures only as warnings and notices.
set_error_handler(fn (int $level, string $message) => throw new ErrorException($message));

['host' => $host, 'port' => $port] = parse_url(getenv('REDIS_URL'));
$prefix = getenv('PREFIX');
ini_set('session.save_handler', 'redis');
ini_set('session.save_path', "tcp://$host:$port?prefix=$prefix");
ini_set('redis.session.locking_enabled', '1');
$redis = new Redis();
$redis->connect($host, $port);

for ($visits = 0; $visits < 3; $visits++) {
    session_start();
    $key = $prefix . session_id();
    same($redis->exists("{$key}_LOCK"), 1);
    same($_SESSION['visits'] ?? 0, $visits);
    $_SESSION['visits'] = $visits + 1;
    session_write_close();
    same($redis->exists("{$key}_LOCK"), 0);
}
same($redis->get($key), 'visits|i:3;');
same($redis->ttl($key) > 0, true);

session_start();
session_regenerate_id(true);
same($redis->exists($key), 0);
session_destroy();
same($redis->keys("$prefix*"), []);
