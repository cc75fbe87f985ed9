# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # variables that it shares with tests/run and steps.sh
# Runs the steps in $selected for tests/run: their environment, concurrency, progress, --resume and the summary.
export CARGO_TARGET_DIR=$PWD/target CARGO_TERM_COLOR=never RUST_BACKTRACE=1 PATH=$PWD/target/tools/bin:$PATH
logs=target/logs passed=target/passed
progress_seconds=20
# These lines are only in the logs.
routine_output='^ +(Compiling|Checking|Downloaded|PASS) |^test .* \.\.\. ok$|^running [0-9]+ test|^$'
seed=${ANNALS_SEED:-$((RANDOM * 32768 + RANDOM + 1))}
[[ $seed =~ ^[0-9]{1,18}$ ]] || { echo "ANNALS_SEED must be a number of up to 18 digits, but is '$seed'" >&2 && exit 2; }

contains() { [[ " $1 " = *[[:space:]]"$2"[[:space:]]* ]]; } # 'WORD...' WORD

run_stages() { # STAGE...
    local stage
    rm -rf "$logs" && mkdir -p "$logs" "$passed" && touch "$logs/failed" || exit 1
    initial=$(snapshot)
    show_progress &
    # shellcheck disable=SC2064 # the process that has just started
    trap "kill $! 2>/dev/null" EXIT
    disown
    for stage; do run_stage "$stage"; done
}

run_stage() { # 'STEP... | STEP...'
    local lanes lane started=()
    IFS='|' read -ra lanes <<<"$1"
    for lane in "${lanes[@]}"; do
        (trap - INT && run_lane "$lane") &
        started+=($!)
    done
    wait "${started[@]}"
}

run_lane() { # 'STEP...': nothing starts after a failed build
    local name
    for name in $1; do
        ! contains "$selected" "$name" || grep -q 'build$' "$logs/failed" || run_step "$name"
    done
}

run_step() { # NAME
    local log=$logs/$1.log result=ok times TIMEFORMAT='%0R %0U %0S'
    local record=$passed/$1 before
    before=$(inputs "$1" "$initial")
    if [ -n "$resume" ] && [ "$(cat "$record.inputs" 2>/dev/null)" = "$before" ]; then
        cp "$record.log" "$log" && cat "$record.times" >>"$logs/times" && echo "== $1: passed earlier" && return
    fi
    rm -f "$record.inputs"
    echo "== $1: started$(! contains "$long_steps" "$1" || echo " with ANNALS_SEED=$seed")"
    echo $SECONDS >"$logs/$1.running"
    times=$({ configure "$1" && time "step_$1" >"$log" 2>&1 </dev/null; } 2>&1) || { result=FAILED && echo "$1" >>"$logs/failed"; }
    rm "$logs/$1.running"
    [ $result = FAILED ] || ! grep -q '^SKIPPED ' "$log" || result="ok, with skips"
    echo "$1 $times $result" >>"$logs/times"
    # These steps depend on more than the inputs, so they are always repeated.
    if [[ $result = ok && ! $1 =~ ^(.*build|tools|advisories|external-data|kubelet)$ && $(inputs "$1" "$(snapshot)") = "$before" ]]; then
        cp "$log" "$record.log" && echo "$1 $times $result" >"$record.times" && echo "$before" >"$record.inputs"
    fi
    # One write, so that the outputs of concurrent steps do not mix.
    printf '\n== %s\n%s\n-- %s: %s (%s s)\n' "$1" "$(grep -avE "$routine_output" "$log")" "$1" "$result" "${times%% *}" >"$log.printed"
    cat "$log.printed" && rm "$log.printed"
}

configure() { # STEP: selects its build and its seeds
    step=$1
    if contains "$long_steps" "$1"; then
        profile=long
        export ANNALS_BUILD=$PWD/target/long ANNALS_SEED=$seed
    else
        profile=dev
        export ANNALS_BUILD=$PWD/target/debug
        unset ANNALS_SEED ANNALS_SCALE
    fi
    export ANNALS=${ANNALS:-$ANNALS_BUILD/annals} PROPTEST_RNG_SEED=${ANNALS_SEED:-1}
}

show_progress() { # prints the latest line of each running step
    local file started
    while sleep $progress_seconds >/dev/null && kill -0 $$; do
        for file in "$logs"/*.running; do
            read -r started <"$file" || continue
            printf '   %s, %d s: %.100s\n' "$(basename "$file" .running)" $((SECONDS - started)) \
                "$(tail -n 5 "${file%.running}.log" | awk 'NF {$1 = $1; last = $0} END {print last}')"
        done
    done
} 2>/dev/null

snapshot() { # a line 'CHECKSUM SIZE PATH' for each file that is not ignored, and the other state that steps depend on
    git rev-parse HEAD >/dev/null 2>&1 || { echo "no checkout $$" && return; }
    git rev-parse HEAD | sed 's/^/commit /'
    git ls-files | cut -d/ -f1 | uniq | sed 's/^/top-level /'
    # An executable file gets a second line. The errors are about deleted files.
    # shellcheck disable=SC2016 # for the inner shell
    git ls-files -z --cached --others --exclude-standard |
        xargs -0 sh -c 'cksum -- "$@"; find -- "$@" -prune -perm -100 | sed "s/^/0 0 /"' sh 2>/dev/null | LC_ALL=C sort -u
    env | grep -E '^(ANNALS|CHROMIUM|NEXTEST|PYTEST|ROUNDS|RUSTFLAGS)' | sort
    [ -z "${ANNALS:-}" ] || echo "binary $(cksum <"$ANNALS")"
}

inputs() { # STEP SNAPSHOT: a checksum of the part that the step depends on
    local contents='^[0-9]+ [0-9]+ '
    {
        LC_ALL=C grep -avE -e '^(commit|top-level) ' -e "$contents($(irrelevant "$1"))" <<<"$2"
        case $1 in
            # These check that the paths in the manual exist, and what Git tracks at the top level.
            unit-tests | checks | random-tests) grep -av '^commit ' <<<"$2" | LC_ALL=C sed -E "s/$contents//" | LC_ALL=C sort ;;
            client-suites) grep -a '^commit ' <<<"$2" ;; # installs the libraries from a Git URL
        esac
    } | cksum
}

count() { # passed|failed
    cat "$logs"/*.log | sed -nE "s/^test result:.* ([0-9]+) $1.*/\1/p" | awk '{sum += $1} END {print sum + 0}'
}

summary() {
    printf '\n%-16s %8s %8s\n' step seconds CPU
    awk '{printf "%-16s %8d %8d  %s %s %s\n", $1, $2, $3 + $4, $5, $6, $7} {cpu += $3 + $4}
        END {printf "%-16s %8d %8d\n", "all", total, cpu}' total=$SECONDS "$logs/times"
    if ls "$logs"/*.xml >/dev/null 2>&1; then
        printf '\nslowest tests\n'
        grep -ho '<testcase [^>]*' "$logs"/*.xml | sed -E 's/.* name="([^"]*)".* time="([0-9]*).*/\2 \1/' | sort -rn |
            awk 'NR <= 20 {printf "%6d s  %s\n", $1, $2}'
    fi
    echo && grep -h '^SKIPPED ' "$logs"/*.log | sed 's/^SKIPPED/skipped/'
}

verdict() { # prints the last line, and fails unless the run has passed
    local failed failed_steps=() skipped skipped_in_rust name
    # A step without a result has not passed either: it was killed, its build has failed, or the disk is full.
    for name in $(all_steps); do
        ! contains "$selected" "$name" || grep -qsE "^$name [0-9 ]+ ok" "$logs/times" || failed_steps+=("$name")
    done
    failed=$(count failed) skipped=$(cat "$logs"/*.log | grep -ac '^SKIPPED ')
    # A Rust test that cannot run here prints this and returns, which its harness counts as a pass.
    skipped_in_rust=$(cat "$logs"/*.log | grep -ac '^SKIPPED test ')
    [ ${#failed_steps[@]} = 0 ] || printf '\nfailed or incomplete steps: %s\n' "${failed_steps[*]}"
    while read -r name; do
        ! contains "$long_steps" "$name" ||
            echo "to reproduce: ANNALS_SEED=$seed ${ANNALS_SCALE:+ANNALS_SCALE=$ANNALS_SCALE }tests/run $name"
    done <"$logs/failed"
    printf '\n%d passed, %d failed, %d skipped\n' \
        $(($(count passed) - skipped_in_rust)) $((failed > ${#failed_steps[@]} ? failed : ${#failed_steps[@]})) "$skipped"
    [ ${#failed_steps[@]} = 0 ] && { [ "${ANNALS_STRICT:-}" != 1 ] || [ "$skipped" = 0 ]; }
}
