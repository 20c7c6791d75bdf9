#!/usr/bin/env bash
# Tests checkout.sh on a small repository: no file of an earlier run may survive, except in Cargo's build directories.
set -euo pipefail
unset $(git rev-parse --local-env-vars)

checkout=$(realpath "$(dirname "$0")/checkout.sh")
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
trap 'echo "checkout-test.sh: line $LINENO has failed" >&2' ERR
tree=$scratch/cache/tree

commit() {
    git add --all
    git -c user.name=test -c user.email=test@example.com commit --quiet --no-gpg-sign --message test
}

files() {
    find "$tree" -name '.git*' -prune -o -type f -printf '%P\n' | LC_ALL=C sort | xargs
}

git init --quiet "$scratch/source"
cd "$scratch/source"
echo /target >.gitignore
echo old | tee same changed removed >damaged
commit
"$checkout" "$scratch/cache"
modified=$(stat --format %y "$tree/same")
mkdir -p "$tree"/target/{debug{,/deps},clients,fuzz/{debug,corpus}}
echo stale | tee "$tree"/target/{debug{,/deps},clients,fuzz/{debug,corpus}}/file "$tree"/{stray,.git/index.lock} >"$tree/damaged"

echo new >changed
rm removed
commit
GIT_DIR=$PWD/.git GIT_WORK_TREE=$PWD "$checkout" "$scratch/cache"
git symbolic-ref --quiet HEAD >/dev/null
[ "$(files)" = 'changed damaged same target/debug/deps/file target/fuzz/debug/file' ]
[ "$(cat "$tree"/{changed,damaged} | xargs)" = 'new old' ]
[ "$(stat --format %y "$tree/same")" = "$modified" ]

QUORATE_CI_CACHE_GIB=0 "$checkout" "$scratch/cache"
[ "$(files)" = 'changed damaged same' ]

# A folder that belongs to somebody else is left alone.
mkdir -p "$scratch/other/tree"
touch "$scratch/other/tree/precious"
refusal=$("$checkout" "$scratch/other" 2>&1 || true)
[[ $refusal = *'was not created by this script'* && -e $scratch/other/tree/precious ]]

# So is a repository that contains a damaged checkout.
"$checkout" target
rm target/tree/.git/HEAD
echo edited >same
"$checkout" target 2>/dev/null || true
[ "$(cat same)" = edited ]
