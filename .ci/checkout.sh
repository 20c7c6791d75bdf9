#!/usr/bin/env bash
# Checks out the current commit in FOLDER/tree, and removes everything else there but Cargo's build directories.
#
#   .ci/checkout.sh FOLDER     # the caller makes sure that no other run uses FOLDER
#
# Git rewrites only the files that differ, so Cargo recompiles only the crates that they affect. Copying the build directories
# into a new clone would not be safe: Cargo's records and the compiled tests contain the absolute paths of the old clone.
set -euo pipefail

# Cargo never deletes an outdated artifact, so the build directories are dropped once they exceed this size.
max_gib=${QUORATE_CI_CACHE_GIB:-30}
builds=(target/{debug,release,tools,web,wasm32-unknown-unknown} 'target/fuzz/*' compute/target/debug)

# In a hook or an alias, these variables would direct Git to the caller's repository.
unset $(git rev-parse --local-env-vars)

source=$PWD
tree=${1:?usage: .ci/checkout.sh FOLDER}/tree
marker=.git/quorate-ci
if [ ! -e "$tree" ]; then
    git init --quiet "$tree"
    touch "$tree/$marker"
fi
[ -e "$tree/$marker" ] || { echo "$tree was not created by this script: set QUORATE_CI_CACHE to another folder" >&2; exit 1; }

cd "$tree"
# If this repository is damaged, Git must not fall back to one that contains it.
export GIT_DIR=$PWD/.git
rm -f .git/*.lock
git fetch --quiet --update-shallow "$source" HEAD
git checkout --quiet --force --detach FETCH_HEAD
[ "$(du --summarize --block-size=1G . | cut -f1)" -le "$max_gib" ] || builds=()
git clean --quiet --force --force -d -x "${builds[@]/#/--exclude=/}" --exclude='!/target/fuzz/corpus'

# Tests find programs by their names. Cargo links these names again, without compiling, for the programs that still exist.
for folder in {,compute/}target/{debug,release,wasm32-unknown-unknown/web}{,/examples}; do
    [ ! -d "$folder" ] || find "$folder" -maxdepth 1 -type f -regextype egrep ! -regex '.*-[0-9a-f]{16}(\.d)?' -delete
done
