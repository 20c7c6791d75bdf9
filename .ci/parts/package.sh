#!/usr/bin/env bash
# The published packages, the manifests and alerts in them, and crates that are built alone.
# shellcheck source=.ci/lib/all.sh
source "$(dirname "$0")/../lib/all.sh"

step .ci/debian iproute2 mmdebstrap prometheus xz-utils
step from_pypi kubernetes kubernetes-validate
step from_conda clients/containers kubernetes-helm docker-compose
step install_etcd
step install_wasm_compiler

step promtool check rules packaging/monitoring/alerts.yaml
step promtool test rules .ci/alerts-test.yaml
step target/clients/containers/bin/helm lint --strict packaging/helm --set init=true
target/clients/containers/bin/helm template quorate packaging/helm --set init=true >"$scratch/chart.yaml"
PYTHONPATH=target/kubernetes step python3 target/kubernetes/bin/kubernetes-validate --strict packaging/kubernetes/*.yaml \
    "$scratch/chart.yaml"
# A workspace build unifies the features of dependencies, which hides a feature that a crate fails to enable.
step cargo check --locked --quiet --package quorate-kafka-host
# The list of licences is read from the sources of all libraries.
step cargo fetch --locked
PROFILE=${PROFILE:-dist} step with_wasm_compiler without_clippy .ci/package-acceptance.sh "$etcdctl35"
