<?php
// Predis for sentinel.py, which describes the variables. Each request has a new client, and begins with a read.

require 'Predis/autoload.php';

$parameters = [
    'scheme' => 'tls',
    'username' => getenv('REDIS_USER'),
    'password' => getenv('REDIS_PASSWORD'),
    'timeout' => 1,
    'read_write_timeout' => 1,
];
$options = ['replication' => 'sentinel', 'service' => getenv('MASTER_NAME'), 'parameters' => $parameters];

// Predis 1 logs in to a sentinel only if it is given as an object.
$sentinel = fn ($address) => new Predis\Connection\Parameters(parse_url("tls://$address") + $parameters);

while (true) {
    try {
        $client = new Predis\Client(array_map($sentinel, explode(',', getenv('SENTINELS'))), $options);
        $client->get('predis');
        $client->incr('predis');
        echo "predis\n";
    } catch (Predis\PredisException $error) {
        fwrite(STDERR, "predis: {$error->getMessage()}\n");
    }
    usleep(200_000);
}
