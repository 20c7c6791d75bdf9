# shellcheck shell=bash
# The start of a script with the arguments QUORATE [CHECK...]. It runs the script again in a temporary folder and in private
# namespaces, so nothing reaches the host's network, and all processes end with it. Machine N, from 1 to 8, is a network
# namespace with the address 10.0.0.N.
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
program=$(realpath "${1:?usage: $0 QUORATE [CHECK...]}")
selected=("${@:2}")

if [ $$ != 1 ] || [ -z "${ISOLATED_FOLDER:-}" ]; then
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    ISOLATED_FOLDER=$folder unshare --net --mount-proc --pid --fork --kill-child bash "$0" "$@"
    exit
fi
cd "$ISOLATED_FOLDER"
trap '[ $? = 0 ] || tail -n 15 ./*.log >&2' EXIT
trap 'exit 130' INT TERM
unset "${!ETCD@}" "${!AWS_@}"
mkdir bin
ln -s "$program" bin/quorate
PATH=$PWD/bin:$PATH

# on MACHINE COMMAND...
on() { nsenter --net="net$1" "${@:2}"; }

ip link set lo up
ip link add name switch up type bridge
ip address add 10.0.0.254/24 dev switch
for machine in {1..8}; do
    touch "net$machine"
    unshare --net="net$machine" ip link set lo up
    ip link add name "m$machine" up master switch type veth peer name eth0 netns "./net$machine"
    on "$machine" sh -ec "ip address add 10.0.0.$machine/24 dev eth0; ip link set eth0 up"
done
pids=()

# start MACHINE COMMAND...: runs a member in the background, with its output in MACHINE.log.
start() {
    nsenter --net="net$1" "${@:2}" >"$1.log" 2>&1 &
    pids[$1]=$!
}

# crash MACHINE...
crash() {
    local machine
    for machine in "$@"; do
        kill -KILL "${pids[machine]}"
        wait "${pids[machine]}" 2>/dev/null || true
    done
}

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

# eventually COMMAND...
eventually() {
    local output deadline=$((SECONDS + 90))
    until output=$("$@" 2>&1); do
        [ $SECONDS -lt $deadline ] || fail "$* keeps failing:" "$output"
        sleep 1
    done
}

# prints TEXT COMMAND...
prints() {
    local output
    output=$("${@:2}") || fail "${*:2} has failed:" "$output"
    [ "$output" = "$1" ] || fail "${*:2} has printed:" "$output"
}

# refused PATTERN COMMAND...: the command must fail, and for this reason.
refused() {
    local output
    ! output=$("${@:2}" 2>&1) || fail "${*:2} has succeeded:" "$output"
    [[ $output =~ $1 ]] || fail "${*:2} has failed without \"$1\":" "$output"
}

# has_voters COUNT QUORATE...
has_voters() {
    [ "$("${@:2}" member list --write-out simple | grep -c ', started, .*, false$')" = "$1" ]
}

# run_checks FUNCTION...: runs these, or those on the command line.
run_checks() {
    local check
    [ ${#selected[@]} = 0 ] || set -- "${selected[@]}"
    for check in "$@"; do
        echo "== $check, after $SECONDS s"
        "$check"
    done
    echo "all checks have passed, after $SECONDS s"
}
