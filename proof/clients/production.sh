#!/usr/bin/env bash
# Follows docs/operate/production.md and applications.md with five members in network namespaces, and checks the result with
# unmodified clients, examples/shop and the package's scripts. Then it founds clusters with authorities that OpenSSL has made.
#
#   proof/clients/production.sh QUORATE [CHECK...]
#
# Needs root, iproute2, openssl, etcdctl, aws, kcat, redis-cli, and the libraries of examples/shop.
# shellcheck source=proof/clients/isolated.sh
source "$(dirname "$0")/isolated.sh"
export AWS_EC2_METADATA_DISABLED=true AWS_CONFIG_FILE=/dev/null AWS_SHARED_CREDENTIALS_FILE=/dev/null

# with FILE COMMAND...: runs a command with the variables of an env file.
with() (
    set -a
    # shellcheck source=/dev/null
    source "./$1"
    "${@:2}"
)

# variable FILE NAME
variable() { with "$1" printenv "$2"; }

redis() { redis-cli -e --no-auth-warning -u "$REDIS_URL" --cacert "$REDIS_CACERT" "$@"; }

kafka() {
    timeout 60 kcat -b "$KAFKA_BOOTSTRAP_SERVERS" -X security.protocol="$KAFKA_SECURITY_PROTOCOL" \
        -X ssl.ca.location="$KAFKA_SSL_CA_LOCATION" -X sasl.mechanism="$KAFKA_SASL_MECHANISM" \
        -X sasl.username="$KAFKA_SASL_USERNAME" -X sasl.password="$KAFKA_SASL_PASSWORD" "$@"
}

seven_commands() {
    local at
    start 1 quorate init --data-dir m1 --address 10.0.0.1 --zone z1 --set listen-metrics-urls=http://127.0.0.1:2381
    eventually grep -q '| quorate join' 1.log
    awk '/ quorate join --data-dir/ { print $2 }' 1.log >token
    for at in 2 3 4 5; do start $at quorate join --token-file token --data-dir m$at --address 10.0.0.$at --zone z$at; done
    eventually has_voters 5 with m1/admin.env quorate
    with m1/admin.env quorate app create shop >shop.env
    with m5/admin.env quorate app create billing >billing.env
}

# Runs the first block of applications.md, from after its `quorate app create`.
documented_clients() {
    local name
    for name in shop billing; do
        echo "logo of $name" >logo.png
        awk '/^```/ { if (fences++) exit; next } fences' "$root/docs/operate/applications.md" |
            sed "/quorate app create/d; s/^\\$ //; s/shop/$name/g" >documented.sh
        timeout 120 bash -e documented.sh
        prints hello with $name.env etcdctl get greeting --print-value-only
        prints "logo of $name" with $name.env aws s3 cp s3://$name/logo.png -
        prints 1 with $name.env redis get visits
        prints hello with $name.env kafka -C -e -q -t $name.orders
    done
}

isolation() {
    local own other listed
    own=$(variable billing.env REDIS_URL)
    other=$(variable shop.env REDIS_URL)
    # The credentials of billing, with the addresses of shop.
    { cat billing.env; grep ^ETCDCTL_ENDPOINTS shop.env; echo "REDIS_URL=${own%@*}@${other#*@}"; } >crossed.env
    refused 'permission denied|authentication failed' with crossed.env etcdctl get greeting
    refused 'permission denied|authentication failed' with crossed.env etcdctl put greeting changed
    refused 'permission denied' with billing.env env ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 etcdctl get greeting
    refused 'WRONGPASS|NOPERM' with crossed.env redis get visits
    refused 'WRONGPASS|NOPERM' with crossed.env redis incr visits
    refused Forbidden with billing.env aws s3 cp s3://shop/logo.png -
    refused AccessDenied with billing.env aws s3 cp logo.png s3://shop/
    refused AccessDenied with billing.env aws s3 ls s3://shop
    refused 'authorization failed' with billing.env kafka -C -e -t shop.orders
    refused 'authorization failed' with billing.env kafka -P -t shop.orders <<<changed
    for listed in "$(with billing.env aws s3 ls)" "$(with billing.env kafka -L)"; do
        [[ $listed = *billing* && $listed != *shop* ]] || fail "billing lists: $listed"
    done
}

# verify_strictly AUTHORITY HOST PORT...: verifies as Python does by default from 3.13 on, but up to a root.
verify_strictly() {
    python3 - "$@" <<'END'
import socket, ssl, sys
authority, host, *ports = sys.argv[1:]
context = ssl.create_default_context(cafile=authority)
context.verify_flags = ssl.VERIFY_X509_STRICT
for port in ports:
    context.wrap_socket(socket.create_connection((host, int(port)), 20), server_hostname=host).close()
END
}

certificates() {
    local at keyspace cache
    keyspace=$(variable shop.env ETCDCTL_ENDPOINTS)
    cache=$(variable shop.env REDIS_URL)
    for at in 1 2 3 4 5; do verify_strictly m1/tls/ca.pem 10.0.0.$at 2379 9000 9092 5672 "${keyspace##*:}" "${cache##*:}"; done
}

shop() { "$root/examples/shop/shop.py" shop.env "$@"; }

example() {
    local id
    # The topic of documented_clients has a record that is not an order.
    [ ! -e documented.sh ] || with m1/admin.env quorate topic delete shop.orders
    shop setup
    for id in 1 1 2; do shop order $id apples 3 >>acknowledged; done
    refused 'another order has the id 1' shop order 1 pears 3
    prints 'Receipt for order 1: 3 x apples' shop receipt 1
    prints 'Receipt for order 1: 3 x apples' with shop.env redis get receipt:1
    # The env file names only this member for S3 and Redis.
    crash 1
    shop order 3 apples 3 >>acknowledged
    prints '9 apples' shop sales
    shop audit acknowledged
    start 1 quorate init --data-dir m1 --address 10.0.0.1 --zone z1
    eventually with m1/admin.env quorate status

    # The audit must find each kind of defect.
    with shop.env etcdctl del orders/1
    with shop.env aws s3 rm s3://shop/receipts/2
    tail -1 acknowledged | with shop.env kafka -P -t shop.orders -k 3
    echo '{"id": "4", "item": "apples", "quantity": 3}' >>acknowledged
    refused '1: its key.*2: its receipt.*3: it has 2 records.*4: it has 0 records' shop audit acknowledged
}

# The package's scripts serve a second cluster, and save the first one into it.
package_scripts() {
    local target
    mkdir -p usr/lib/quorate
    ln -s ../bin usr/bin
    cp "$root/packaging/serve" usr/lib/quorate
    on 6 quorate init --data-dir m6 --address 10.0.0.6 --no-start >/dev/null
    ETCD_DATA_DIR=$PWD/m6 start 6 usr/lib/quorate/serve
    eventually has_voters 1 with m6/admin.env quorate
    with m6/admin.env quorate app create backups | grep ^AWS_ >backups.env
    prints 0 last_backup
    for target in s3://backups/quorate "$PWD/backups"; do
        BACKUP_DIR=$target ETCD_DATA_DIR=$PWD/m1 with backups.env sh "$root/packaging/backup"
        with backups.env quorate backup list "$target" --run latest | grep billing
    done
    [ ! -e s3: ] || fail 'the backup has taken a URL for a folder'
    [ "$(last_backup)" -gt 0 ] || fail 'the metrics show no backup'
    metrics | grep '^quorate_application_full{application="shop"} 0'
    metrics | grep '^quorate_certificate_expiry_timestamp_seconds{file="cert-file"}'
    crash 6
}

metrics() { on 1 curl -fsS http://127.0.0.1:2381/metrics; }
last_backup() { metrics | sed -n 's/^quorate_last_backup_timestamp_seconds{.*} //p'; }

own_authorities() {
    local kind authority
    local extensions=(-addext 'basicConstraints=critical,CA:true' -addext 'keyUsage=critical,keyCertSign,cRLSign')
    openssl ecparam -name prime256v1 -genkey -out root.key
    openssl req -x509 -config /dev/null -key root.key -subj /CN=Root -days 400 "${extensions[@]}" -out root.pem
    openssl genrsa -traditional -out RSA.key 2048
    openssl ecparam -name prime256v1 -genkey -out EC.key
    for kind in RSA EC; do
        grep "BEGIN $kind PRIVATE KEY" $kind.key
        openssl req -x509 -config /dev/null -key $kind.key -subj "/C=DE/O=Example/CN=Cluster $kind" -days 400 \
            "${extensions[@]}" -CA root.pem -CAkey root.key | cat - root.pem >$kind.pem
        authority=(--authority-cert "$kind.pem" --authority-key "$kind.key")
        start 7 quorate init --data-dir $kind-7 --address 10.0.0.7 "${authority[@]}"
        start 8 quorate join 10.0.0.7 --data-dir $kind-8 --address 10.0.0.8 "${authority[@]}"
        eventually has_voters 2 with $kind-8/admin.env quorate
        verify_strictly root.pem 10.0.0.7 2379 9000 9092
        verify_strictly root.pem 10.0.0.8 2379 9000 9092
        prints OK with $kind-8/admin.env etcdctl put greeting hello
        crash 7 8
    done
}

run_checks own_authorities seven_commands documented_clients isolation certificates example package_scripts
