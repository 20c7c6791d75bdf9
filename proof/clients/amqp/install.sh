#!/usr/bin/env bash
# Fills folders of target/clients/amqp with the libraries that the files in programs/ name. Needs pip, npm and Maven.
#
#   proof/clients/amqp/install.sh [python] [node] [spring] [perf-test]    # by default all but perf-test
set -euo pipefail
cd "$(dirname "$0")/../../.."

programs=proof/clients/amqp/programs
declare -A lists=([python]=requirements.txt [node]=package.json [spring]=pom.xml [perf-test]=pom.xml)

[ $# -gt 0 ] || set -- python node spring
for kit in "$@"; do
    [ -n "${lists[$kit]:-}" ] || { echo "there is no $kit: choose from ${!lists[*]}" >&2; exit 2; }
    list=$programs/${lists[$kit]}
    folder=$PWD/target/clients/amqp/$kit
    # The copy of the list marks a folder as complete and current.
    ! cmp --silent "$list" "$folder/.installed" || continue
    rm -rf "$folder"
    mkdir -p "$folder"
    case $kit in
    python)
        PIP_ROOT_USER_ACTION=ignore PIP_DISABLE_PIP_VERSION_CHECK=1 \
            python3 -m pip install --quiet --no-compile --target "$folder" --requirement "$list"
        ;;
    node)
        cp "$list" "$folder"
        npm install --silent --ignore-scripts --no-audit --prefix "$folder"
        ;;
    *)
        mvn --quiet --batch-mode --file "$list" --activate-profiles "$kit" -DoutputDirectory="$folder" \
            org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
        ;;
    esac
    cp "$list" "$folder/.installed"
done
