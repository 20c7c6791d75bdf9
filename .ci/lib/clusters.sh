# shellcheck shell=bash
# Clusters of `quorate dev` on loopback ports, for outside clients.

# Members and commands share one admin token.
export QUORATE_ADMIN_TOKEN_FILE=$PWD/proof/harness/admin.token

# free_port COUNT: prints the first of COUNT free ports, ten apart, each with the free ports of a `quorate dev` after it.
free_port() {
    local base tries at offset port
    for tries in $(seq 100); do
        base=$((22000 + RANDOM % 6000))
        for at in $(seq 0 $(($1 - 1))); do
            for offset in 0 1 5 6 7 8 4000; do
                port=$((base + at * 10 + offset))
                ! (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null || continue 3
            done
        done
        echo "$base"
        return
    done
    echo 'no free ports' >&2
    return 1
}

# until_says FILE TEXT PID ERRORS: waits until a process has written TEXT to FILE. If it does not, prints that and ERRORS.
until_says() {
    local tries
    for tries in $(seq 300); do
        ! grep -qs "$2" "$1" || return 0
        kill -0 "$3" 2>/dev/null || break
        sleep 0.1
    done
    printf 'has not said "%s" after %s attempts:\n%s\n' "$2" "$tries" "$(cat "$1" "$4")" >&2
    return 1
}

declare -A clusters=()

# start_dev NAME COMMAND...: runs a `quorate dev` command until it serves. What it has printed is in $scratch/NAME.nodes.
start_dev() {
    "${@:2}" >"$scratch/$1.nodes" 2>"$scratch/$1.errors" &
    clusters[$1]=$!
    started[$!]=yes
    until_says "$scratch/$1.nodes" 'Ctrl-C ends it' $! "$scratch/$1.errors"
    cat "$scratch/$1.nodes"
}

# stop_dev NAME: presses Ctrl-C. The cluster must end without an error, and remove its data.
stop_dev() {
    local data code=0 pid=${clusters[$1]}
    data=$(sed -n 's/.*data in \(.*\) (removed at the end)$/\1/p' "$scratch/$1.nodes")
    [ -d "$data" ] || fail "no data directory \"$data\""
    kill -INT "$pid"
    wait "$pid" || code=$?
    unset "started[$pid]"
    cat "$scratch/$1.errors"
    [ "$code" = 0 ] || fail "quorate dev ended with exit code $code"
    [ ! -e "$data" ] || fail "quorate dev left $data behind"
}
