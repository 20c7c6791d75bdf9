#!/usr/bin/env bash
# Fills folders of target/clients/kafka with jars from Maven Central. programs/pom.xml names them.
#
#   proof/clients/kafka/install.sh [jars] [debezium] [mirror] [flink]    # all by default
set -euo pipefail
cd "$(dirname "$0")/../../.."

project=proof/clients/kafka/programs/pom.xml
[ $# -gt 0 ] || set -- jars debezium mirror flink
for profile in "$@"; do
    grep -qF "<id>$profile</id>" "$project" || { echo "$project has no profile $profile" >&2; exit 2; }
    folder=$PWD/target/clients/kafka/$profile
    # The copy of the project marks a folder as complete and current.
    ! cmp --silent "$project" "$folder/pom.xml" || continue
    rm -rf "$folder"
    mvn --quiet --batch-mode --file "$project" --activate-profiles "$profile" -DoutputDirectory="$folder" \
        org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies
    cp "$project" "$folder"
done
