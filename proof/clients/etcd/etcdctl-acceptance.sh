#!/usr/bin/env bash
# What etcd's own command-line client must see, against every endpoint of a running cluster.
#
#   proof/clients/etcd/etcdctl-acceptance.sh ETCDCTL ENDPOINT,ENDPOINT,...
#
# With KEYSPACE=yes the endpoints are those of a keyspace, which cannot change the members of the cluster.
# With ONLY=ENDPOINT the checks run against this one of them.
#
# Outputs are compared, not only exit codes. What is expected holds for etcd as well as for Quorate: run against a
# genuine etcd cluster, the script must pass too, which is how its expectations are kept honest. It writes under a
# prefix of its own, compacts the store up to its own writes, and leaves nothing behind.
set -euo pipefail

etcdctl=${1:?usage: etcdctl-acceptance.sh ETCDCTL ENDPOINT,...}
all=${2:?usage: etcdctl-acceptance.sh ETCDCTL ENDPOINT,...}
IFS=, read -ra endpoints <<<"$all"
export ETCDCTL_API=3
scratch=$(mktemp -d)
watcher=
passed=0
# The client's flags for authentication.
as=()
# Those for changes of members and users while authentication is off.
operator=()
# The client logs in within its dial timeout. The default, 2 s, is too short to hash a password on a busy machine.
timeouts=(--dial-timeout 20s --command-timeout 20s)

cleanup() {
    [ -z "$watcher" ] || kill "$watcher" 2>/dev/null || true
    rm -rf "$scratch"
}
trap cleanup EXIT

# ctl WORD...: the client, against the endpoint in hand.
ctl() {
    "$etcdctl" --endpoints "$endpoint" "${timeouts[@]}" "${as[@]}" "$@"
}

fail() {
    printf 'FAILED at %s: %s\n' "$endpoint" "$1" >&2
    exit 1
}

# same WHAT WANTED SEEN
same() {
    if [ "$2" != "$3" ]; then
        fail "$1"$'\n--- wanted\n'"$2"$'\n--- seen\n'"$3"
    fi
    passed=$((passed + 1))
}

# like WHAT REGEX SEEN: the whole text matches.
like() {
    if ! [[ $3 =~ ^($2)$ ]]; then
        fail "$1"$'\n--- wanted, as a pattern\n'"$2"$'\n--- seen\n'"$3"
    fi
    passed=$((passed + 1))
}

# refused WHAT TEXT WORD...: the client fails, and says this.
refused() {
    local what=$1 text=$2 seen
    shift 2
    if seen=$(ctl "$@" 2>&1); then
        fail "$what: not refused: $seen"
    fi
    [[ $seen == *"$text"* ]] || fail "$what: refused with other words than \"$text\": $seen"
    passed=$((passed + 1))
}

# eventually WHAT WANTED WORD...: within some seconds, the client prints this.
eventually() {
    local what=$1 wanted=$2 seen='' tries
    shift 2
    for tries in $(seq 100); do
        seen=$(ctl "$@" 2>&1) || true
        [ "$seen" != "$wanted" ] || break
        sleep 0.1
    done
    same "$what" "$wanted" "$seen"
}

# lines FILE COUNT: waits until a watcher has printed this much.
lines() {
    local tries
    for tries in $(seq 150); do
        [ "$(wc -l <"$1")" -lt "$2" ] || return 0
        sleep 0.1
    done
    fail "a watcher printed less than $2 lines"$'\n'"$(cat "$1")"
}

# watch FILE WORD...: a watcher in the background.
watch() {
    local out=$1
    shift
    : >"$out"
    # Not through `ctl`: its process, not a shell around it, is what unwatch must end.
    "$etcdctl" --endpoints "$endpoint" "${timeouts[@]}" "${as[@]}" watch "$@" >"$out" 2>&1 &
    watcher=$!
}

unwatch() {
    kill "$watcher" 2>/dev/null || true
    wait "$watcher" 2>/dev/null || true
    watcher=
}

# The store's revision, as a linearizable read tells it.
revision() {
    ctl get "$p/none" -w json | grep -o '"revision":[0-9]*' | head -n 1 | cut -d: -f2
}

puts_and_gets() {
    local rev
    same 'put' 'OK' "$(ctl put "$p/a" 1)"
    rev=$(revision)
    same 'put with the previous value' $'OK\n'"$p/a"$'\n1' "$(ctl put "$p/a" 2 --prev-kv)"
    for key in b c d; do ctl put "$p/$key" "v$key" >/dev/null; done
    same 'get' "$p/a"$'\n2' "$(ctl get "$p/a")"
    same 'get of nothing' '' "$(ctl get "$p/none")"
    same 'get, value only' '2' "$(ctl get "$p/a" --print-value-only)"
    same 'get, serializable' 'OK' "$(eventually_serializable)"
    same 'get at a revision' "$p/a"$'\n1' "$(ctl get "$p/a" --rev "$rev")"
    same 'get with a prefix' "$p/a"$'\n2\n'"$p/b"$'\nvb\n'"$p/c"$'\nvc\n'"$p/d"$'\nvd' "$(ctl get "$p/" --prefix)"
    same 'get of a range' "$p/b"$'\nvb\n'"$p/c"$'\nvc' "$(ctl get "$p/b" "$p/d")"
    same 'get from a key on, limited' "$p/c"$'\n'"$p/d" "$(ctl get "$p/c" --from-key --keys-only --limit 2 | grep .)"
    same 'get, keys only' "$p/a"$'\n\n'"$p/b"$'\n\n'"$p/c"$'\n\n'"$p/d" "$(ctl get "$p/" --prefix --keys-only)"
    same 'get with a limit' "$p/a"$'\n2\n'"$p/b"$'\nvb' "$(ctl get "$p/" --prefix --limit 2)"
    same 'get, sorted downwards' "$p/d $p/c $p/b $p/a" "$(ctl get "$p/" --prefix --keys-only --order DESCEND --sort-by KEY | grep . | xargs)"
    same 'get, sorted by version' "$p/b $p/c $p/d $p/a" "$(ctl get "$p/" --prefix --keys-only --order ASCEND --sort-by VERSION | grep . | xargs)"
    same 'get, sorted by modification' "$p/a $p/b" "$(ctl get "$p/" --prefix --keys-only --order ASCEND --sort-by MODIFY --limit 2 | grep . | xargs)"
    like 'get as JSON' '\{"header":\{.*"kvs":\[\{"key":"[^"]+","create_revision":'"$rev"',"mod_revision":'$((rev + 1))',"version":2,"value":"Mg=="\}\],"count":1\}' "$(ctl get "$p/a" -w json)"
    refused 'get at a revision to come' 'required revision is a future revision' get "$p/a" --rev $((rev + 100000))
    refused 'put with a lease that is none' 'requested lease not found' put "$p/a" x --lease 7fffffff
    refused 'put on no key' 'key is not provided' put '' x
}

# A serializable read may lag on a follower; it must arrive.
eventually_serializable() {
    local tries
    for tries in $(seq 50); do
        if [ "$(ctl get "$p/a" --consistency s)" = "$p/a"$'\n2' ]; then
            echo OK
            return
        fi
        sleep 0.1
    done
    echo 'never the value that was put'
}

deletes() {
    same 'del' '1' "$(ctl del "$p/a")"
    same 'del of nothing' '0' "$(ctl del "$p/a")"
    same 'del of a range' '2' "$(ctl del "$p/b" "$p/d")"
    same 'del with the previous value' $'1\n'"$p/d"$'\nvd' "$(ctl del "$p/d" --prev-kv)"
    ctl put "$p/x/1" 1 >/dev/null
    ctl put "$p/x/2" 2 >/dev/null
    same 'del with a prefix' '2' "$(ctl del "$p/x/" --prefix)"
    same 'get after del' '' "$(ctl get "$p/" --prefix)"
}

transactions() {
    ctl put "$p/t" 1 >/dev/null
    local script='value("'"$p/t"'") = "1"
version("'"$p/t"'") > "0"

put '"$p/t"' 2
get '"$p/t"'
del '"$p/none"'

put '"$p/t"' never

'
    same 'txn that succeeds' $'SUCCESS\n\nOK\n\n'"$p/t"$'\n2\n\n0' "$(ctl txn <<<"$script")"
    script='mod("'"$p/t"'") = "1"

put '"$p/t"' never

get '"$p/t"'

'
    same 'txn that fails' $'FAILURE\n\n'"$p/t"$'\n2' "$(ctl txn <<<"$script")"
    same 'get after txn' "$p/t"$'\n2' "$(ctl get "$p/t")"
    script='

put '"$p/t"' a
put '"$p/t"' b


'
    local seen
    if seen=$(ctl txn <<<"$script" 2>&1); then fail "a key put twice in a txn: $seen"; fi
    like 'txn that puts a key twice' '.*duplicate key given in txn request.*' "$(tr '\n' ' ' <<<"$seen")"
}

watches() {
    local from out=$scratch/watch
    from=$(($(revision) + 1))
    ctl put "$p/w/1" old >/dev/null
    ctl put "$p/w/1" new >/dev/null
    watch "$out" "$p/w/" --prefix --rev "$from" --prev-kv
    lines "$out" 8
    ctl put "$p/w/2" late >/dev/null
    ctl del "$p/w/1" >/dev/null
    lines "$out" 16
    unwatch
    local wanted="PUT||$p/w/1|old|PUT|$p/w/1|old|$p/w/1|new|PUT||$p/w/2|late|DELETE|$p/w/1|new|$p/w/1||"
    # The empty lines differ between releases of the client: they are not compared.
    same 'watch with history and previous values' "$(tr -s '|' <<<"$wanted")" "$(tr '\n' '|' <"$out" | tr -s '|')"

    watch "$out" "$p/w/3"
    # A watch misses puts made before it is established, so put until it reports one.
    local tries
    for tries in $(seq 100); do
        ctl put "$p/w/3" live >/dev/null
        [ ! -s "$out" ] || break
        sleep 0.1
    done
    lines "$out" 3
    unwatch
    same 'watch without history' "PUT|$p/w/3|live|" "$(head -n 3 "$out" | tr '\n' '|')"
}

leases() {
    local granted id begun seen left out=$scratch/watch from tries
    # The lease's TTL must not fall by more than the time that has elapsed.
    begun=$SECONDS
    granted=$(ctl lease grant 300)
    like 'lease grant' 'lease [0-9a-f]{1,16} granted with TTL\(300s\)' "$granted"
    id=$(cut -d' ' -f2 <<<"$granted")
    same 'put with a lease' 'OK' "$(ctl put "$p/l/1" x --lease "$id")"
    ctl put "$p/l/2" x --lease "$id" >/dev/null
    seen=$(ctl lease timetolive "$id")
    left=$(seq -s "|" $((299 - SECONDS + begun)) 300)
    like 'lease timetolive' "lease $id granted with TTL\(300s\), remaining\(($left)s\)" "$seen"
    seen=$(ctl lease timetolive "$id" --keys)
    left=$(seq -s "|" $((299 - SECONDS + begun)) 300)
    like 'lease timetolive with keys' "lease $id granted with TTL\(300s\), remaining\(($left)s\), attached keys\(\[($p/l/1 $p/l/2|$p/l/2 $p/l/1)\]\)" "$seen"
    like 'lease keep-alive' "lease $id keepalived with TTL\(300\)" "$(ctl lease keep-alive --once "$id")"
    like 'lease list' ".*$id.*" "$(ctl lease list | tr '\n' ' ')"
    same 'lease revoke' "lease $id revoked" "$(ctl lease revoke "$id")"
    same 'get after lease revoke' '' "$(ctl get "$p/l/" --prefix)"
    like 'lease timetolive after revoke' "lease $id already expired" "$(ctl lease timetolive "$id")"
    refused 'lease revoke of nothing' 'requested lease not found' lease revoke "$id"

    from=$(($(revision) + 1))
    # On a busy machine the lease can expire before the put arrives. Only then is another one granted.
    for tries in $(seq 5); do
        begun=$SECONDS
        id=$(ctl lease grant 2 | cut -d' ' -f2)
        ! seen=$(ctl put "$p/l/3" short --lease "$id" 2>&1) || break
        if [[ $seen != *'requested lease not found'* ]] || ((SECONDS - begun < 2 || tries == 5)); then
            fail "put with a short lease: $seen"
        fi
    done
    watch "$out" "$p/l/3" --rev "$from"
    lines "$out" 5
    unwatch
    same 'watch of a lease that expires' "PUT|$p/l/3|short|DELETE|$p/l/3|" "$(head -n 5 "$out" | tr '\n' '|')"
    same 'get after a lease expired' '' "$(ctl get "$p/l/3")"
    like 'lease timetolive after expiry' "lease $id already expired" "$(ctl lease timetolive "$id")"
}

compaction() {
    local before now
    ctl put "$p/k" 1 >/dev/null
    before=$(revision)
    ctl put "$p/k" 2 >/dev/null
    now=$(revision)
    same 'compaction' "compacted revision $now" "$(ctl compaction "$now")"
    refused 'get of a compacted revision' 'required revision has been compacted' get "$p/k" --rev "$before"
    refused 'compaction again' 'required revision has been compacted' compaction "$before"
    refused 'compaction to come' 'required revision is a future revision' compaction $((now + 100000))
    same 'get after compaction' "$p/k"$'\n2' "$(ctl get "$p/k")"
    same 'get at the compacted revision' "$p/k"$'\n2' "$(ctl get "$p/k" --rev "$now")"
    local out=$scratch/watch tries
    watch "$out" "$p/k" --rev "$before"
    for tries in $(seq 100); do
        ! grep -q 'required revision has been compacted' "$out" || break
        sleep 0.1
    done
    unwatch
    grep -q 'required revision has been compacted' "$out" || fail "a watch from a compacted revision: $(cat "$out")"
    passed=$((passed + 1))
}

cluster() {
    local rows
    like 'endpoint health' "$endpoint is healthy: successfully committed proposal: took = .*" "$(ctl endpoint health 2>&1)"
    like 'endpoint status' "$endpoint, [0-9a-f]+, [0-9][0-9.]*, [0-9.]+ [kMG]?B, (true|false), (false, )?[0-9]+, [0-9]+(, [0-9]+)?, ?" "$(ctl endpoint status)"
    same 'one leader' 1 "$("$etcdctl" --endpoints "$all" "${timeouts[@]}" "${as[@]}" endpoint status -w json | grep -o '"leader":[0-9]*' | sort -u | wc -l)"
    rows=$(ctl member list)
    same 'member list, rows' "${#endpoints[@]}" "$(wc -l <<<"$rows")"
    same 'member list, all started' "${#endpoints[@]}" "$(grep -cE '^[0-9a-f]+, started, [^,]+, https?://[^,]+, https?://[^,]+(, false)?$' <<<"$rows")"
    for other in "${endpoints[@]}"; do
        [[ $rows == *", $other"* ]] || fail "member list does not name $other: $rows"
    done
    like 'endpoint hashkv' "$endpoint, [0-9]+" "$(ctl endpoint hashkv)"
    # All members have the same hash once they have applied the same; nothing is written meanwhile.
    local tries hashes=
    for tries in $(seq 50); do
        hashes=$("$etcdctl" --endpoints "$all" "${timeouts[@]}" "${as[@]}" endpoint hashkv | sed 's/.*, //' | sort -u | wc -l)
        [ "$hashes" != 1 ] || break
        sleep 0.1
    done
    same 'endpoint hashkv, members agree' 1 "$hashes"
}

# A learner that never starts changes nothing for the others; every member gives the same answer. etcd drops a
# change that comes while it is not quite done with the one before, hence the pauses.
members() {
    local added id rows tries
    sleep 0.2
    refused 'member remove of nobody' 'etcdserver: member not found' member remove 1234
    sleep 0.2
    refused 'member update of nobody' 'etcdserver: member not found' member update 1234 --peer-urls http://127.0.0.1:1
    sleep 0.2
    refused 'member promote of nobody' 'etcdserver: member not found' member promote 1234
    if [ -n "${KEYSPACE:-}" ]; then
        refused 'member add to a keyspace' 'quorate: only the default keyspace serves this' member add other --peer-urls http://127.0.0.1:1
        return
    fi
    rows=$(ctl member list | wc -l)
    # A cluster that has just started counts as unhealthy for some seconds.
    for tries in $(seq 50); do
        sleep 0.2
        ! added=$(ctl member add apprentice --learner --peer-urls http://127.0.0.1:1 2>&1) || break
    done
    like 'member add' 'Member +[0-9a-f]+ added to cluster +[0-9a-f]+' "$(head -n 1 <<<"$added")"
    same 'member add, how to start it' 'ETCD_NAME="apprentice"' "$(sed -n 3p <<<"$added")"
    like 'member add, the cluster' 'ETCD_INITIAL_CLUSTER=".*apprentice=http://127.0.0.1:1.*"' "$(sed -n 4p <<<"$added")"
    # The client pads ids here with blanks, and nowhere else.
    id=$(awk 'NR == 1 { print $2 }' <<<"$added")
    same 'member list with a learner' $((rows + 1)) "$(ctl member list | wc -l)"
    like 'member list, the learner' "$id, unstarted, , http://127.0.0.1:1, , true" "$(ctl member list | grep "^$id")"
    sleep 0.2
    refused 'member add of a second learner' 'etcdserver: too many learner members in cluster' member add other --learner --peer-urls http://127.0.0.1:2
    sleep 0.2
    refused 'member add with a URL in use' 'etcdserver: Peer URLs already exists' member add other --learner --peer-urls http://127.0.0.1:1,http://127.0.0.1:5
    refused 'member promote of a learner that never came' 'etcdserver: can only promote a learner member which is in sync with leader' member promote "$id"
    refused 'move-leader to a learner' 'etcdserver: bad leader transferee' --endpoints "$all" move-leader "$id"
    sleep 0.2
    like 'member update' "Member +$id updated in cluster +[0-9a-f]+" "$(ctl member update "$id" --peer-urls http://127.0.0.1:3)"
    sleep 0.2
    like 'member remove' "Member +$id removed from cluster +[0-9a-f]+" "$(ctl member remove "$id")"
    sleep 0.2
    refused 'member remove again' 'etcdserver: member not found' member remove "$id"
    same 'member list after the removal' "$rows" "$(ctl member list | wc -l)"
}

# Users and roles, and authentication turned on.
set_up_users() {
    same 'user add' 'User root created' "$(ctl user add root:secret)"
    same 'user grant-role' 'Role root is granted to user root' "$(ctl user grant-role root root)"
    same 'role add' 'Role reader created' "$(ctl role add reader)"
    same 'role grant-permission' 'Role reader updated' "$(ctl role grant-permission reader --prefix read "$p/r/")"
    same 'user add of a user' 'User some created' "$(ctl user add some:word)"
    same 'user grant-role of a role' 'Role reader is granted to user some' "$(ctl user grant-role some reader)"
    refused 'user add again' 'etcdserver: user name already exists' user add some:word
    refused 'user grant-role of nothing' 'etcdserver: role name not found' user grant-role some none
    same 'get by a user while it is turned off' '' "$(as=(--user some:word) && ctl get "$p/none" 2>/dev/null)"
    same 'auth enable' 'Authentication Enabled' "$(ctl auth enable)"
}

# What a user without many rights may do.
as_some() {
    refused 'put by nobody' 'etcdserver: user name is empty' put "$p/r/1" 1
    refused 'a wrong password' 'authentication failed, invalid user ID or password' --user some:sword get "$p/r/1"
    as=(--user root:secret)
    ctl put "$p/r/1" 1 >/dev/null
    as=(--user some:word)
    same 'get by a user' "$p/r/1"$'\n1' "$(ctl get "$p/r/1")"
    refused 'get beyond the range' 'etcdserver: permission denied' get "$p/" --prefix
    refused 'put without the right' 'etcdserver: permission denied' put "$p/r/1" 2
    refused 'user list without the right' 'etcdserver: permission denied' user list
    same 'user get of oneself' $'User: some\nRoles: reader' "$(ctl user get some)"
}

tear_down_users() {
    same 'user list' $'root\nsome' "$(ctl user list)"
    same 'role list' 'reader' "$(ctl role list)"
    same 'role get' "Role reader|KV Read:|[$p/r/, $p/r0) (prefix $p/r/)|KV Write:" \
        "$(ctl role get reader | tr -d '\t' | tr '\n' '|' | sed 's/|$//')"
    refused 'user delete of root' 'etcdserver: invalid auth management' user delete root
    same 'user revoke-role' 'Role reader is revoked from user some' "$(ctl user revoke-role some reader)"
    same 'role revoke-permission' "Permission of range [$p/r/, $p/r0) is revoked from role reader" \
        "$(ctl role revoke-permission reader --prefix "$p/r/" | sed 's/ (prefix .*)//')"
    same 'role delete' 'Role reader deleted' "$(ctl role delete reader)"
    same 'user delete' 'User some deleted' "$(ctl user delete some)"
    same 'auth disable' 'Authentication Disabled' "$(ctl auth disable)"
    as=("${operator[@]}")
    ctl user delete root >/dev/null
    as=()
}

everything() {
    puts_and_gets
    deletes
    transactions
    watches
    leases
    compaction
    cluster
}

# Quorate wants its admin token for changes of members and users, if it has data with a login, such as buckets.
find_operator() {
    if [[ $(ctl member remove 1234 2>&1) == *'needs the admin token'* ]]; then
        operator=(--user "root:$(<"${QUORATE_ADMIN_TOKEN_FILE:?the cluster needs its admin token}")")
    fi
}

printf '%s: %s\n' "$etcdctl" "$("$etcdctl" version | head -n 1)"
for endpoint in ${ONLY:-"${endpoints[@]}"}; do
    p=acceptance/$$-$RANDOM
    before=$passed
    everything
    find_operator
    as=("${operator[@]}")
    members
    set_up_users
    as=()
    as_some
    as=(--user root:secret)
    p+=/root
    everything
    members
    p=${p%/root}
    tear_down_users
    ctl del "$p/" --prefix >/dev/null
    printf '  %s: %s checks\n' "$endpoint" $((passed - before))
done
printf '%s passed, 0 failed\n' "$passed"
