<?php
// PHP's sessions for memcached.py. It takes `host:port`, and runs one round for each line of input.

set_error_handler(fn($level, $message) => throw new ErrorException($message));
ini_set('session.save_handler', 'memcached');
ini_set('session.save_path', $argv[1]);
ini_set('memcached.sess_binary_protocol', 'Off');

while (fgets(STDIN) !== false) {
    session_id('check');
    session_start();
    $rounds = $_SESSION['rounds'] = ($_SESSION['rounds'] ?? 0) + 1;
    session_write_close();
    $_SESSION = [];
    fwrite(STDOUT, "$rounds\n");
}
