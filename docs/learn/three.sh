#!/bin/bash
# Starts the members a, b and c as three processes, makes a the leader, and runs the commands on standard
# input. These find the process ids in $a, $b and $c, and the client addresses in $A, $B and $C. Arguments
# are passed to `quorate serve`. At the end, the members are killed and their data is removed.
set -eu

# Another cluster at these ports would pass the health check below, and get the commands.
for port in 12379 12380 12389 12390 12399 12400; do
    if (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
        echo "port $port is in use: stop the program that listens there" >&2
        exit 1
    fi
done

data=$(mktemp -d)
a='' b='' c=''

stop() {
    for pid in $a $b $c; do
        # A member's ports are free only once its process is gone.
        while kill -KILL "$pid" 2>/dev/null; do sleep 0.05; done
    done
    rm -rf "$data"
}
trap stop EXIT

start() { # NAME CLIENT-PORT MORE-FLAGS…
    local client=http://127.0.0.1:$2 peer=http://127.0.0.1:$(($2 + 1))
    quorate serve --name "$1" --data-dir "$data/$1" --log-level error \
        --listen-client-urls "$client" --advertise-client-urls "$client" \
        --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
        --initial-cluster a=http://127.0.0.1:12380,b=http://127.0.0.1:12390,c=http://127.0.0.1:12400 \
        "${@:3}" &
    export "$1=$!"
    disown
}
start a 12379 "$@"
start b 12389 "$@"
start c 12399 "$@"
export A=127.0.0.1:12379 B=127.0.0.1:12389 C=127.0.0.1:12399
export ETCDCTL_ENDPOINTS=$A,$B,$C

for _ in $(seq 50); do
    if quorate endpoint health >/dev/null 2>&1; then break; fi
    kill -0 "$a" "$b" "$c"
    sleep 0.2
done
quorate move-leader a >/dev/null
bash -ec "$(cat)"
