# shellcheck shell=bash
# Steps of a run: each is announced and timed, and some run in the background. The run stops at the first step that fails, or
# for one in the background where it is awaited. It ends what it has started, by process id.

scratch=$(mktemp -d)

# Processes to end, by id, and process groups, by their negative id. Removed once they have ended, since ids are reused.
declare -A started=()
# The process ids of the background commands that have not been awaited, by name.
declare -A jobs=()

trap 'conclude $?' EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

end_started() {
    local pid
    for pid in "${!started[@]}"; do
        kill -- "$pid" 2>/dev/null || true
    done
}

# conclude CODE: cleans up, and prints the times of all steps.
conclude() {
    local name
    end_started
    for name in "${!jobs[@]}"; do
        printf '\n== %s, in the background, so far\n' "$name"
        tail -60 "$scratch/$name.out"
    done
    record_times "$1" 0 'in all'
    printf '\nelapsed processor  (seconds)\n'
    cat "$scratch/times"
    if [ "$SECONDS" -gt $((60 * budget_minutes)) ]; then
        echo "warning: this run has exceeded its budget of $budget_minutes minutes"
    fi
    rm -rf "$scratch"
    [ "$1" != 0 ] || [ ${#jobs[@]} = 0 ] || fail "these steps were never awaited: ${!jobs[*]}"
}

# Exceeding the budget is only a warning, because machines differ.
budget_minutes=40

# record_times CODE BEGAN NAME: notes the duration and the processor time of this shell with its children.
record_times() {
    local file=$scratch/times-$BASHPID processor verdict=
    [ -d "$scratch" ] || return 0
    LC_ALL=C times >"$file"
    processor=$(awk -F '[ms ]+' '{ sum += 60 * ($1 + $3) + $2 + $4 } END { printf "%d", sum }' "$file")
    [ "$1" = 0 ] || verdict="FAILED ($1): "
    printf '%7d %9d  %s\n' $((SECONDS - $2)) "$processor" "$verdict$3" >>"$scratch/times"
}

say() {
    printf '\n== %s %s\n' "$(date -u +%H:%M:%S)" "$*"
}

# step WORD...: prints a command and runs it in a subshell, so its variables and the processes in `started` end with it.
step() (
    step_name=$* step_began=$SECONDS started=()
    trap 'record_times $? "$step_began" "$step_name"; end_started' EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    say "$*"
    "$@"
)

# beside NAME WORD...: runs a step in the background, in a process group of its own.
beside() {
    set -m
    (
        set +m
        step "${@:2}"
    ) </dev/null >"$scratch/$1.out" 2>&1 &
    set +m
    started[-$!]=yes
    jobs[$1]=$!
}

# finish NAME: waits for a background step, and prints its output.
finish() {
    local result=0
    say "waiting for $1"
    wait "${jobs[$1]}" || result=$?
    unset "started[-${jobs[$1]}]" "jobs[$1]"
    cat "$scratch/$1.out"
    return "$result"
}

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}
