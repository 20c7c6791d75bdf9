#!/usr/bin/env bash
# Three members of quorate beside three of genuine etcd, on this machine, in one run: the same load tool, the
# same clients, fsync on, in turn. Prints a Markdown table; docs/benchmarks.md says how to read it.
#
#   cargo build --release && benches/side-by-side.sh [ETCD_BINARY] > table.md
#
# With TLS=1 clients and peers of both talk TLS, with the same certificates, and clients show one.
#
# Bounded: some 15 minutes. Listens on loopback only; ends what it started and nothing else.
set -euo pipefail

etcd=${1:-$(command -v etcd || true)}
quorate=${QUORATE:-target/release/quorate}
clients=${CLIENTS:-1 64 256 1000}
operations=${OPERATIONS:-put range mix put-alone range-alone}
rounds=${ROUNDS:-3}
[ -x "$quorate" ] || { echo "no $quorate: run cargo build --release first" >&2; exit 1; }
[ -n "$etcd" ] && [ -x "$etcd" ] || { echo "no etcd binary: name one as the first argument" >&2; exit 1; }

work=$(mktemp -d)
pids=()
finish() {
    # One that has ended already is not an error.
    [ ${#pids[@]} -eq 0 ] || kill "${pids[@]}" 2>/dev/null || true
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap finish EXIT

scheme=http
server_flags=()
client_flags=()
if [ -n "${TLS:-}" ]; then
    scheme=https
    issue() { # NAME FLAG...
        openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj "/CN=$1" \
            -keyout "$work/$1.key" -out "$work/$1.pem" "${@:2}" 2> "$work/openssl.log" \
            || { cat "$work/openssl.log" >&2; exit 1; }
    }
    issue ca
    issue member -CA "$work/ca.pem" -CAkey "$work/ca.key" -addext subjectAltName=IP:127.0.0.1 \
        -addext basicConstraints=critical,CA:FALSE -addext extendedKeyUsage=serverAuth,clientAuth
    for prefix in "" peer-; do
        server_flags+=("--${prefix}cert-file=$work/member.pem" "--${prefix}key-file=$work/member.key"
            "--${prefix}trusted-ca-file=$work/ca.pem" "--${prefix}client-cert-auth")
    done
    client_flags=(--cacert "$work/ca.pem" --cert "$work/member.pem" --key "$work/member.key")
fi

# start NAME BASE_PORT COMMAND...: three members with client ports BASE, BASE+10, BASE+20, peer ports one above.
start() {
    local name=$1 base=$2 cluster="" i
    shift 2
    for i in 0 1 2; do cluster+="${cluster:+,}m$i=$scheme://127.0.0.1:$((base + 10 * i + 1))"; done
    for i in 0 1 2; do
        local client="$scheme://127.0.0.1:$((base + 10 * i))" peer="$scheme://127.0.0.1:$((base + 10 * i + 1))"
        "$@" --name "m$i" --data-dir "$work/$name-$i" \
            --listen-client-urls "$client" --advertise-client-urls "$client" \
            --listen-peer-urls "$peer" --initial-advertise-peer-urls "$peer" \
            --initial-cluster "$cluster" --initial-cluster-state new --quota-backend-bytes 8000000000 "${server_flags[@]}" \
            > "$work/$name-$i.log" 2>&1 &
        pids+=($!)
    done
}

endpoints() { echo "$scheme://127.0.0.1:$1,$scheme://127.0.0.1:$(($1 + 10)),$scheme://127.0.0.1:$(($1 + 20))"; }

# total OPERATION CLIENTS: calls that take a few seconds.
total() {
    case $2 in
        1) echo 4000 ;;
        *) [ "${1%-alone}" = put ] && echo 60000 || echo 100000 ;;
    esac
}

# OPERATION is one of `quorate bench`; with -alone, every client has a connection of its own.
measure() { # PORT OPERATION CLIENTS -> JSON
    local alone=()
    [ "$2" = "${2%-alone}" ] || alone=(--connections "$3")
    "$quorate" bench "${2%-alone}" --endpoints "$(endpoints "$1")" --clients "$3" --total "$(total "$2" "$3")" \
        "${alone[@]}" "${client_flags[@]}" --json
}

field() { python3 -c 'import json,sys; print(json.load(sys.stdin)[sys.argv[1]])' "$1"; }

start etcd 23700 "$etcd"
start quorate 24700 "$quorate" serve
sleep 5
# Both begin with all keys in place.
for port in 23700 24700; do
    "$quorate" bench range --endpoints "$(endpoints $port)" --fill --clients 64 --total 1000 "${client_flags[@]}" > /dev/null
done

results=$work/results.jsonl
for operation in $operations; do
    for n in $clients; do
        for round in $(seq "$rounds"); do
            for port in 23700 24700; do
                echo "$operation, $n clients, round $round, port $port" >&2
                measure $port $operation "$n" | tr -d '\n' \
                    | python3 -c 'import json,sys; r=json.load(sys.stdin); r.update(op=sys.argv[1],n=int(sys.argv[2]),port=int(sys.argv[3])); print(json.dumps(r))' \
                        $operation "$n" $port >> "$results"
            done
        done
    done
done
python3 benches/table.py "$results"
