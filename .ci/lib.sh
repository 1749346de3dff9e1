# What .ci/release, .ci/search and .ci/measure share. Each defines `parts`, and a function `run PART`.
#
# In `run`, join commands with `;`, because `&&` would switch `set -e` off for those before it.
# shellcheck shell=bash
set -euo pipefail
shopt -s inherit_errexit

for name in ODRADEK_{RELEASE,CHECKED,OLD}_BIN; do
    [ -n "${!name:-}" ] || continue
    [[ -f ${!name} && -x ${!name} ]] || { echo "$name=${!name} is not an executable file" >&2; exit 2; }
    export "$name=$(realpath "${!name}")"
done
script=.ci/${0##*/}
cd "$(dirname "${BASH_SOURCE[0]}")/.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/checks/${0##*/}
parts=() results=() failed=0

# With CI set, a client program that is missing fails its tests instead of skipping them.
export CI=true
# Each part chooses these itself.
unset ODRADEK_{BIN,FIGURES,SLOW,KILL_ROUNDS,KILL_SEED,SEED,SEEDS,STEPS,TEST_BOOTSTRAP,TEST_KEYCLOAK,TEST_NO_IO_URING,TEST_STORE}

# The modes of the simulator, and their options.
declare -A modes=(
    [single]='' [single-tiered]='--tiered'
    [clusters]='--nodes 3 --operations 300' [tiered]='--nodes 3 --tiered'
    [share]='--nodes 3 --groups share' [streams]='--nodes 3 --groups streams'
    [operator]=--operator [pressure]=--pressure [network]=--network [absences]=--absences [mirror]=--mirror
)
# shellcheck disable=SC2034 # The commands use it.
mapfile -t seed_parts < <(printf 'seeds-%s\n' "${!modes[@]}" | LC_ALL=C sort)

# use PROFILE: makes the binary of `release` or `checked` the one under test, and builds it unless one is given.
use() {
    local given=ODRADEK_${1^^}_BIN
    [ -n "${!given:-}" ] || cargo build --profile "$1"
    export ODRADEK_BIN=${!given:-$target/$1/odradek}
}

# tests OPTION... -- FILTER...: runs tests of the gate's build, and fails if the filters select none. With
# `--package`, cargo would choose other features than for the gate, and compile anew.
tests() {
    cargo test --workspace --no-fail-fast "$@" |
        awk '{ print; fflush() } /^test result: .* [1-9][0-9]* (passed|failed)/ { ran = 1 }
            END { if (!ran) print "no test has run"; exit !ran }'
}

e2e() {
    tests --test e2e -- "$@"
}

# rounds COUNT TEST: the long form of an end-to-end test.
rounds() {
    use checked
    ODRADEK_KILL_ROUNDS=$1 e2e "$2" --nocapture --test-threads "$(nproc)"
}

# figures TEST: an end-to-end test that needs the machine for itself.
figures() {
    use release
    ODRADEK_FIGURES=1 e2e "$1" --nocapture --test-threads 1
}

sim() {
    use checked
    "$ODRADEK_BIN" sim "$@"
}

# seeds PART FIRST COUNT
seeds() {
    local options
    read -ra options <<<"${modes[${1#seeds-}]}"
    sim --seed "$2" --count "$3" "${options[@]}"
}

# Prints the comment at the top of the command.
usage() {
    sed -n '2,/^[^#]/{/shellcheck/d; s/^# \?//p}' "$script"
}

# choose [NAME...]: sets `chosen`. A name selects the part of that name, or else those that begin with it and a hyphen.
choose() {
    local name part before
    case ${1:-} in
    -h | --help) usage; exit ;;
    --list) printf '%s\n' "${parts[@]}"; exit ;;
    esac
    chosen=()
    [ $# -gt 0 ] || chosen=("${parts[@]}")
    for name in "$@"; do
        before=${#chosen[@]}
        for part in "${parts[@]}"; do
            [[ $part == "$name" || ($part == "$name"-* && " ${parts[*]} " != *" $name "*) ]] || continue
            chosen+=("$part")
        done
        if [ ${#chosen[@]} -eq "$before" ]; then
            echo "$script has no part called $name; its parts are: ${parts[*]}" >&2
            exit 2
        fi
    done
}

# record PART SECONDS RESULT [REMARK]
record() {
    [ "$3" != FAILED ] || failed=$((failed + 1))
    results+=("$(printf '%-7s %6d s  %s' "$3" "$2" "$1${4:+ ($4)}")")
}

# Prints each part's result and time, and fails if a part has failed.
report() {
    echo "== the parts; their output is in $logs"
    printf '%s\n' "${results[@]}"
    printf '%-7s %6d s  in all, and %d failed\n' '' "$SECONDS" "$failed"
    [ "$failed" -eq 0 ]
}

# Runs the chosen parts, and goes on after a failure.
run_chosen() {
    local part began status
    mkdir -p "$logs"
    trap 'exit 130' INT
    for part in "${chosen[@]}"; do
        echo "== $part (at $SECONDS s)"
        began=$SECONDS
        # A test of the status with `if` or `||` would switch `set -e` off for the part.
        set +e
        (set -e; run "$part") 2>&1 | tee "$logs/$part.log"
        status=${PIPESTATUS[0]}
        set -e
        record "$part" $((SECONDS - began)) "$([ "$status" -eq 0 ] && echo passed || echo FAILED)"
    done
    report
}
