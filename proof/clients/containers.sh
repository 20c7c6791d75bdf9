#!/usr/bin/env bash
# Runs the commands of the Compose file and of the Helm chart as processes in network namespaces, and loses the first member's
# volume in each. Neither a container engine nor Kubernetes takes part.
#
#   proof/clients/containers.sh QUORATE [CHECK...]
#
# Needs root, iproute2, curl, amqp-tools, helm, docker-compose and PyYAML.
# shellcheck source=proof/clients/isolated.sh
source "$(dirname "$0")/isolated.sh"

container=$root/proof/clients/container.py
service=quorate-client.prod.svc
for at in 1 2 3; do echo "10.0.0.$at q$at quorate-$((at - 1)).quorate.prod.svc"; done >hosts
printf '%s\n' "10.0.0.3 $service" '127.0.0.1 localhost' >>hosts
mount --bind hosts /etc/hosts

# join_again TOKEN
join_again() {
    on 1 "$container" compose.yaml q1 join --data-dir /data/member --address q1 \
        --set certificate-hosts=localhost --replace-lost-disk --no-start <<<"$1"
}

compose() {
    local at token url
    docker-compose --file "$root/packaging/compose.yaml" config >compose.yaml
    for at in 3 2 1; do start $at "$container" compose.yaml q$at; done
    eventually has_voters 3 "$container" compose.yaml q1
    "$container" compose.yaml q3 endpoint health
    "$container" compose.yaml q1 put greeting hello
    on 1 curl -fsS --cacert volumes/q1/member/tls/ca.pem https://localhost:2379/console/ >/dev/null
    url=$("$container" compose.yaml q1 app create shop --host q2 | sed -n 's/^AMQP_URL=//p')
    prints jobs timeout 60 amqp-declare-queue --url "$url" --cacert volumes/q1/member/tls/ca.pem -d -q jobs

    crash 1
    rm -r volumes/q1
    eventually "$container" compose.yaml q2 endpoint health
    token=$("$container" compose.yaml q2 token | awk '{ print $2 }')
    eventually join_again "$token"
    start 1 "$container" compose.yaml q1
    eventually has_voters 3 "$container" compose.yaml q1
    prints hello "$container" compose.yaml q1 get greeting --print-value-only
    crash 1 2 3
}

render() { helm template quorate "$root/packaging/helm" --namespace prod --set init=true "$@" >chart.yaml; }

# start_pod ORDINAL: repeats the init container until it succeeds, as a kubelet does.
start_pod() {
    # shellcheck disable=SC2016
    start $(($1 + 1)) sh -c 'until "$0" chart.yaml "$1/join"; do sleep 2; done; exec "$0" chart.yaml "$1/quorate"' \
        "$container" "quorate-$1"
}

first_pod() { "$container" chart.yaml quorate-0/quorate "$@"; }

chart() {
    local at
    render --set-json 'settings={"cache-memory": "256MB", "quota-backend-bytes": 4000000000}'
    on 8 "$container" chart.yaml job/init
    for at in 2 1 0; do start_pod $at; done
    eventually has_voters 3 first_pod
    first_pod put greeting hello
    first_pod app create shop --format secret --host $service | grep "ENDPOINTS.*$service:1240"
    eventually curl -fsS --cacert volumes/quorate-authority/tls.crt https://$service:9000/_health
    cmp volumes/quorate-authority/master.key volumes/data-quorate-2/member/master.key
    eventually first_pod node can-stop quorate-0
    eventually curl -fsSk https://10.0.0.1:2379/{livez,'readyz?include=caches&include=blocks'}
    ! curl -fsS http://10.0.0.1:2381/metrics || fail 'the metrics are open by default'

    crash 1
    rm -r volumes/data-quorate-0
    render --is-upgrade --set replaceLostDisks=false
    refused 'add --replace-lost-disk' on 1 "$container" chart.yaml quorate-0/join
    render --is-upgrade --set 'certificateHosts={q2}' --set metricsNamespace=monitoring
    ! grep -E '^kind: (Secret|Job|PersistentVolumeClaim)' chart.yaml || fail 'an upgrade would found a cluster'

    # Even when it reaches no other member, the first pod waits.
    crash 2 3
    start_pod 0
    eventually grep 'waiting up to' 1.log
    for at in 1 2; do start_pod $at; done
    eventually has_voters 3 first_pod
    prints hello first_pod get greeting --print-value-only
    # The upgrade has changed a setting of a member that was set up before.
    eventually curl -fsS --cacert volumes/quorate-authority/tls.crt https://q2:9000/_health
    for at in 1 2 3; do eventually curl -fsS "http://10.0.0.$at:2381/metrics"; done
    crash 1 2 3
}

run_checks compose chart
