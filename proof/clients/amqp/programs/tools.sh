#!/usr/bin/env bash
# The check of amqp-tools, and thereby of the C library, for clients.py, which describes the variables.
set -euo pipefail

# tool NAME ARGUMENT...
tool() {
    "amqp-$1" --url "${AMQP_URL:?}" "${@:2}"
}

# same FOUND EXPECTED
same() {
    [ "$1" = "$2" ] || { echo "line ${BASH_LINENO[0]}: found \"$1\", expected \"$2\"" >&2; exit 1; }
}

queue=${PREFIX:?}
same "$(tool declare-queue --queue "$queue")" "$queue"

# The tools do not ask for confirms, so these results rely on a close that waits for earlier publishes.
seq 100000 | tool publish --routing-key "$queue"
same "$(tool get --queue "$queue" | cksum)" "$(seq 100000 | cksum)"
same "$(tool get --queue "$queue" || echo "exit code $?")" 'exit code 2'

seq 20 | tool publish --routing-key "$queue" --line-buffered --persistent
same "$(tool consume --queue "$queue" --count 15 cat)" "$(seq 15)"
same "$(tool get --queue "$queue")" 16
same "$(tool delete-queue --queue "$queue")" 4
same "$(tool get --queue "$queue" 2>&1 | grep -o NOT_FOUND)" NOT_FOUND
