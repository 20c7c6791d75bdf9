#!/usr/bin/env bash
# Builds the packages, installs the one for Debian into a fresh Debian 12, runs its service there, and removes it again.
#
#   .ci/package-acceptance.sh ETCDCTL
#
# Needs root, and Debian's packages mmdebstrap and iproute2. Debian 12 has a folder, a network and processes of its own, which end with
# this script. PROFILE=dist packages the binary as it is published, which takes another build.
set -euo pipefail
cd "$(dirname "$0")/.."
etcdctl=$(realpath "$1")

cargo xtask package --profile "${PROFILE:-release}"

scratch=$(mktemp -d)
trap 'rm -rf --one-file-system "$scratch"' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# The archive works where it is unpacked.
mkdir "$scratch/local"
tar --extract --file target/package/quorate-*.tar.gz --directory "$scratch/local" --strip-components 1
"$scratch/local/bin/quorate" version
gzip --test "$scratch"/local/share/man/man1/*.gz

# The lab's archive has its modules, and the pages and sources that it links to.
mkdir "$scratch/lab"
tar --extract --file target/package/lab-*.tar.gz --directory "$scratch/lab" --strip-components 1
ls "$scratch"/lab/{index.html,libraries.txt,lab/{lab,scenes}.wasm,files/docs/learn/raft.md,files/protocols/raft/src/*.rs}

# Not every container may do this.
if ! unshare --mount --net --pid --fork true; then
    echo 'the package cannot be installed: that needs the right to create namespaces' >&2
    exit 1
fi
debian=$scratch/debian
timeout 300 mmdebstrap --variant=essential --include=adduser,systemd bookworm "$debian" 2>"$scratch/log" ||
    { tail -20 "$scratch/log" >&2; exit 1; }
cp target/package/quorate_*.deb "$debian/quorate.deb"
cp "$etcdctl" "$debian/usr/local/bin/etcdctl"

cat >"$debian/test" <<'END'
set -euo pipefail
mount -t proc proc /proc
export ETCDCTL_API=3 LC_ALL=C
fail() { printf '%s\n' "$@" >&2; exit 1; }

set -x
dpkg --install /quorate.deb
[ "$(stat --format %U:%a /var/lib/quorate)" = quorate:700 ]
[ "$(stat --format %U:%a /etc/default/quorate)" = root:600 ]
id quorate-mirror
[ "$(dpkg-query --show --showformat '${Status}' quorate)" = 'install ok installed' ]
verdict=$(systemd-analyze verify --man=no quorate.service quorate-backup.service quorate-backup.timer \
    quorate-mirror.service 2>&1)
[ -z "$verdict" ] || fail "$verdict"

# The service as systemd starts it: its variables, its user, its command.
unit=/usr/lib/systemd/system/quorate.service
sed -i 's/^#\(ETCD_INITIAL_CLUSTER=default=\)/\1/' /etc/default/quorate
mapfile -t variables < <(sed -n 's/^Environment=//p' "$unit"; grep '^[A-Z]' /etc/default/quorate || true)
read -ra command < <(sed -n 's/^ExecStart=//p' "$unit")
start_service() {
    : >/log
    setpriv --reuid quorate --regid quorate --init-groups env "${variables[@]}" "${command[@]}" 2>/log &
    service=$!
    set +x
    for _ in $(seq 300); do
        ! grep -q 'ready to serve client requests' /log || break
        kill -0 "$service" || fail "$(cat /log)"
        sleep 0.1
    done
    set -x
}
start_service
[ "$(etcdctl --command-timeout 20s put greeting hello)" = OK ]
[ "$(etcdctl --command-timeout 20s get greeting --print-value-only)" = hello ]
[ "$(stat --format %U "/proc/$service")" = quorate ]

# The backup, as its unit runs it.
install -d -o quorate -m 0700 /var/backups/quorate
setpriv --reuid quorate --regid quorate --init-groups \
    "$(sed -n 's/^ExecStart=//p' /usr/lib/systemd/system/quorate-backup.service)"
ls /var/backups/quorate/runs/*Z/keyspace-default.db
quorate backup verify /var/backups/quorate

kill -TERM "$service"
code=0
wait "$service" || code=$?
[ "$code" = 0 ] || fail "exit code $code" "$(cat /log)"

# The same service and backup after `quorate init`, which must not take over a member that has flags.
as_quorate() { setpriv --reuid quorate --regid quorate --init-groups "$@"; }
! as_quorate quorate init --data-dir /var/lib/quorate/data --address 127.0.0.1 --no-start || fail 'init has succeeded'
for home in /var/lib/quorate /var/lib/quorate/data; do
    find /var/lib/quorate /var/backups/quorate -mindepth 1 -delete
    as_quorate quorate init --data-dir $home --address 127.0.0.1 --no-start >/dev/null
    start_service
    (source $home/admin.env && quorate app create shop >/dev/null)
    as_quorate /usr/lib/quorate/backup
    ls /var/backups/quorate/runs/*Z/keyspace-shop.db
    kill -TERM "$service"
    wait "$service"
done

# Where systemd runs, an upgrade restarts the service, and a removal stops it.
mkdir -p /run/systemd/system
printf '#!/bin/sh\necho "$*" >>/calls\n' >/usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl
dpkg --install /quorate.deb
grep '^--quiet --system restart quorate.service' /calls
grep '^--quiet --system restart quorate-mirror.service' /calls

# A removal keeps settings and data. A purge keeps only the data.
dpkg --remove quorate
grep '^stop .*quorate.service' /calls
[ -e /etc/default/quorate ]
[ ! -e /usr/bin/quorate ]
dpkg --purge quorate 2>&1 | tee /purged
grep -q 'rm -r /var/lib/quorate /var/backups/quorate' /purged
[ ! -e /etc/default/quorate ]
[ -d /var/lib/quorate/data ]
id quorate
rm -r /var/lib/quorate /var/backups/quorate
dpkg --install /quorate.deb
dpkg --purge quorate
[ ! -e /var/lib/quorate ]
[ -z "$(getent passwd quorate quorate-mirror)" ]
END

# shellcheck disable=SC2016
timeout --foreground 150 unshare --mount --net --pid --fork --kill-child \
    sh -c 'ip link set lo up && exec chroot "$0" /bin/bash /test' "$debian"
echo 'the packages work'
