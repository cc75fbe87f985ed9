# shellcheck shell=bash
# shellcheck disable=SC2154 # variables of tests/run and runner.sh
# The steps of tests/run. Each runs in a subshell, with its name in $step and its Cargo profile in $profile.

# The executable of a Rust test determines its tier, except for these parts of test names.
slow=(products_and_their_sorts a_known_entity_is_where_a_comparison transactions_answer_any_form
    answers_stay_whatever_storage_does a_client_that_stops_reading_costs_little)
privileged=a_full_disk_is_told_and_loses_nothing # in the integration tier
skip_long=()
for name in "${slow[@]}" planted_faults_are_found upgrade:: external_data; do skip_long+=(--skip "$name"); done
# The short tiers give these a sample of the conformance cases.
sampled=(_answers_every_case _passes_every_case the_cases_hold_as_subscriptions)

# The default tier. Each selection has the same features as the workspace, so no dependency is compiled twice. Unit tests
# compile their crate again, which takes longest for db, query and the transactor, so theirs are in `core-tests`.
product=(--workspace --exclude=annals-{db,query,transactor} --exclude=annals-{bench,faults,seeds,suite,wasm-conformance}
    --features annals-transactor/default)
step_test-build() {
    compile build --workspace --keep-going --bin annals --test={checks,end_to_end,engine} &&
        compile build "${product[@]}" --keep-going --tests
}
step_crate-tests() {
    libtest "${product[@]}" --tests -- "${skip_long[@]}" --skip $privileged && libtest --test engine -- "${skip_long[@]}"
}
step_checks() { ANNALS_SAMPLE=${ANNALS_SAMPLE:-20} libtest --workspace --test checks -- "${skip_long[@]}"; }
step_end-to-end() { libtest --workspace --test end_to_end; }

# The quick and integration tiers.
step_formatting() { ! component fmt rustfmt || cargo fmt --all --check; }
step_lints() { # with Clippy as the compiler, Cargo repeats the warnings of the crates that it compiled earlier
    [ "${wrapper##*/}" = clippy-driver ] || { clippy --workspace --all-targets; return; }
    wrapped nice -n 19 cargo build --workspace --locked --keep-going --all-targets 2>&1 |
        awk '{print} /^warning: .* generated [0-9]+ warning/ {warned = 1} END {exit warned}'
}
step_build() { # the programs that tests run; an example selects the features of the tests
    compile build --workspace --keep-going --bin={annals,annals-faults} \
        --example={conformance_runner,lambda,notes,signup,test_server}
}
step_unit-tests() { # without those that start servers, and without the slowest property tests
    nextest --lib --test checks -E \
        'not test(/^(simulation|node|feed::cursors|database|build|api::read::cursor)::.*tests::|^simulation::|external_data/)'
}
step_cluster-tests() { # and the tests of the test tools
    local tools='package(/^annals-(bench|faults|seeds)$/) | binary_id(annals-suite)'
    ANNALS_SAMPLE=${ANNALS_SAMPLE:-20} nextest --tests -E "binary(cluster) | $tools | test($privileged)" -- "${skip_long[@]}"
}
step_core-tests() {
    nextest --tests -E 'binary_id(annals-db) | binary_id(annals-query) | package(annals-transactor)' -- "${skip_long[@]}"
}
step_external-data() { nextest --tests external_data; }

step_tiers() { # checks that a tier runs every step, and that a step runs every Rust test
    local name missing='' in_tiers all assigned
    in_tiers="test-build build external-data $(tier quick) $(tier ci) $long_steps"
    for name in $(all_steps); do
        contains "$in_tiers" "$name" && contains "${stages[*]}" "$name" || missing+="step $name"$'\n'
    done
    require cargo-nextest || return 1
    # From here on, a step lists its tests instead of running them.
    libtest() { wrapped cargo nextest list --locked --cargo-quiet --message-format oneline "$@"; }
    nextest() { libtest --workspace "$@"; }
    all=$(nextest --tests) && [ -n "$all" ] || return 1
    assigned=$(for name in crate-tests checks end-to-end cluster-tests core-tests external-data slow-tests simulation; do
        "step_$name" || exit
    done && nextest --test cluster upgrade::) || return 1
    missing+=$(comm -23 <(sort <<<"$all") <(sort <<<"$assigned"))
    [ -z "$missing" ] || { printf 'no tier runs:\n%s\n' "$missing" && return 1; }
    echo "each of $(grep -c . <<<"$all") Rust tests has a tier"
}

# The ecosystem tier.
step_tools() { # downloads that later steps would otherwise wait for; those report what is missing
    { require cargo-nextest && require cargo-deny; } >/dev/null
    tests/support/install >/dev/null
    client/annals-replica/wasm/compile --install >/dev/null
    true
}
step_porcupine() { tests/faults/run-porcupine test; }
step_client-lints() { tests/clients/run lint; }
step_clients() { tests/clients/run smoke; }
step_console-lints() { client/console/check lint; }
step_console() { client/console/check smoke; }
step_deployment() { tests/deploy/run --ignore test_kubernetes.py; }
step_buckets() { tests/buckets/run; }
step_http() { tests/http/run; }
step_format() { tests/format/run; }
step_dependencies() { deny licenses bans sources; }
step_python-lints() { nice -n 19 tests/support/lint; }
step_wasm-check() { nice -n 19 client/annals-replica/wasm/compile --check; }

step_contract() { # lints the .proto files, and checks that they break no program of the latest release
    local buf
    buf=$(command -v buf || echo target/buf/node_modules/.bin/buf)
    if [ ! -x "$buf" ] && ! npm install --silent --no-audit --no-fund --prefix target/buf @bufbuild/buf@1.76.0; then
        echo "SKIPPED the contract checks: install buf, or Node.js with npm"
        return 0
    fi
    "$buf" lint proto && "$buf" breaking proto --against tests/compatibility/contract-8/annals.v1.binpb
}

# The long groups.
step_long-build() { step_build; }
step_simulation() { # 5,040 seeds of the transactors, 1,260 pairs of partial faults, and 42 seeds of the replicas
    ANNALS_SCALE=${ANNALS_SCALE:-210} libtest --lib -- simulation::{no_misfortune,planted_faults} &&
        ANNALS_SCALE=${ANNALS_SCALE:-63} libtest --lib simulation::partial_faults &&
        ANNALS_SCALE=${ANNALS_SCALE:-14} libtest --test replica replicas_converge
}
step_random-tests() { # the executables that have seeded tests, without the tests that have a long step of their own
    local own='test(/^lifecycle::|replicas_converge/) | (package(annals-transactor) & test(/^simulation::/))'
    ANNALS_SAMPLE=20 ANNALS_SCALE=${ANNALS_SCALE:-10} nextest --exclude annals-faults \
        --lib --test={engine,live,formats,replica,checks,cluster} -E "not ($own)" -- "${skip_long[@]}"
}
step_lifecycle() { ANNALS_SCALE=${ANNALS_SCALE:-125} libtest --workspace --test cluster lifecycle::; } # 1,000 seeds
step_faults() { "$ANNALS_BUILD/annals-faults" --seed "$ANNALS_SEED" "$@"; }
step_partial-faults() { step_faults partial; }
step_runbooks() { tests/recovery/run; }
step_recovery() { tests/recovery/run faults; }
step_healthy() { step_faults healthy; }
step_soak() { tests/faults/soak/run --seed "$ANNALS_SEED"; }
step_leaks() { # step_build puts the usual binary back
    compile build --workspace --bin annals --example notes --features annals/system-allocator &&
        cp "$ANNALS_BUILD/annals" "$ANNALS_BUILD/annals-malloc" && step_build &&
        ANNALS=$ANNALS_BUILD/annals-malloc tests/faults/soak/run --leaks --seed "$ANNALS_SEED"
}
step_slow-tests() { nextest --test={engine,checks,cluster} "${slow[@]}" "${sampled[@]}"; }
step_http-full() { tests/http/run full; }
step_console-full() { client/console/check full; }
step_client-suites() { tests/clients/run full; }
step_wasm() { tests/wasm/run; }
step_replica() { tests/replica/run; }
step_upgrade() { wrapped tests/upgrade/run --profile "$profile"; }
step_features() { # a workspace build enables all of them
    clippy -p annals-client && clippy -p annalsdb --no-default-features &&
        clippy -p annals --no-default-features && clippy -p annals --no-default-features --features dev
}
step_single-crates() { # `cargo test -p CRATE` has only the features that this crate names
    cargo tree --locked --depth 0 --prefix none | awk 'NF {print $1}' | xargs -n 1 cargo check --locked --all-targets -p
}
step_oldest-crates() { tests/clients/rust-oldest; }
step_doctests() { libtest --workspace --doc; }
step_documentation() { RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps --locked; }
step_kubernetes() { tests/deploy/run test_kubernetes.py --junitxml "$PWD/$logs/kubernetes.xml"; }
step_kubelet() { tests/deploy/end-to-end; }
step_tracing() { tests/tracing/run; }
step_buckets-full() { tests/buckets/run full; }

step_counts() { # the recorded counts are those of one profile, so this has a build of its own
    if ! type valgrind go openssl || ! tests/bench/opponents/postgres programs; then
        echo "SKIPPED the instruction counts: install Valgrind, Go, openssl and the PostgreSQL server"
        return 0
    fi
    cargo build --locked --profile perf -p annals --bin annals &&
        ANNALS=$PWD/target/perf/annals tests/bench/oltp/run counts -systems annals -check &&
        echo "test result: 1 passed; 0 failed"
}

step_advisories() {
    require cargo-deny || return 0
    if cargo deny fetch --config .config/deny.toml db; then
        deny advisories
    else
        echo "SKIPPED advisories: cannot download the RustSec database"
    fi
}

all_steps() { compgen -A function step_ | sed 's/^step_//'; }

prerequisite() { # STEP: the step that builds the programs that it runs
    case $1 in
        crate-tests | checks | end-to-end) echo test-build ;;
        cluster-tests | core-tests | external-data | clients | console | deployment | buckets | http | format) echo build ;;
        simulation | wasm | features | single-crates | oldest-crates | doctests | documentation | advisories | kubelet | counts) ;;
        *) ! contains "$long_steps" "$1" || echo long-build ;;
    esac
}

# For --resume. A step depends on every file except those listed for it here, so new steps and directories are safe.
irrelevant() { # STEP: a regular expression for the start of the paths whose contents cannot affect it
    local python=client/python/ datomic=client/datomic/ others='client/(go|java|typescript|replica)/'
    local libraries="$python|$datomic|$others" chart='deploy/(helm|kustomize)/' notes=docs/design/ manual='docs/|[A-Z]+\.md$'
    local console=client/console/ # only its source: the files that the binary embeds are in peer-server
    case $1 in
        formatting | dependencies | contract | porcupine | wasm-check | buckets | buckets-full | tracing)
            echo "$libraries|$console|$chart|$manual" ;;
        lints | features | doctests | documentation | simulation | lifecycle | faults | partial-faults | format)
            echo "$libraries|$console|$chart|$notes" ;;
        unit-tests | crate-tests | checks | end-to-end | cluster-tests | core-tests | slow-tests | random-tests)
            echo "($libraries|$console).*\.(go|java|py|js|ts|tsx|css)$" ;;
        console-lints | console | console-full) echo "$libraries|$chart|$manual" ;;
        client-lints | clients) echo "$console|$chart|$notes" ;;
        python-lints) echo "$datomic|$others|$console|$notes" ;;
        http | http-full) echo "$python|$others|$console|$chart|$notes" ;;
        deployment | kubernetes | kubelet) echo "$libraries|$console|$notes" ;;
        *) echo '$' ;; # no path is empty
    esac
}

component() { # SUBCOMMAND NAME: whether this part of the toolchain is installed
    cargo "$1" --version >/dev/null 2>&1 || { echo "SKIPPED $2: run 'rustup component add $2'" && false; }
}

require() { # CRATE: installs a cargo subcommand, prebuilt if micromamba is available
    local version
    case $1 in cargo-nextest) version=0.9.132 ;; cargo-deny) version=0.19.0 ;; esac
    command -v "$1" >/dev/null && return
    mkdir -p target/tools/bin
    if command -v micromamba >/dev/null &&
        micromamba create --yes --quiet --prefix "$PWD/target/tools/$1" --override-channels --channel conda-forge "$1=$version"; then
        ln -sf "../$1/bin/$1" target/tools/bin/
    elif ! CARGO_TARGET_DIR=target/tools/build cargo install --locked --debug --root target/tools "$1@$version"; then
        echo "SKIPPED what needs $1: it cannot be built here; install version $version" && false
    fi
}

# The caller's compiler wrapper applies only to the builds that tests share, and not to tools or earlier releases.
wrapper=${RUSTC_WORKSPACE_WRAPPER:-}
unset RUSTC_WORKSPACE_WRAPPER

wrapped() { # COMMAND...: huge pages make the compiler faster
    RUSTC_WORKSPACE_WRAPPER=$wrapper MALLOC_CONF=thp:always,metadata_thp:always "$@"
}

compile() { wrapped cargo "$1" --locked --profile "$profile" "${@:2}"; }

clippy() { ! component clippy clippy || nice -n 19 cargo clippy --locked "$@" -- -D warnings; }

deny() { ! require cargo-deny || cargo deny --locked check --config .config/deny.toml "$@"; }

libtest() { # ARGUMENT...: the harness has no timeout, so each executable gets one if GNU timeout is installed
    local options=(--no-fail-fast) limit=20m
    [ "$profile" = dev ] || limit=90m
    ! timeout --foreground --verbose 60 true 2>/dev/null ||
        options+=(--config "target.'cfg(unix)'.runner = 'timeout --foreground --verbose --kill-after=10 $limit'")
    compile test "${options[@]}" "$@"
}

nextest() { # ARGUMENT...: see .config/nextest.toml
    # Without its Rust tests, a run must not pass.
    require cargo-nextest || return 1
    local report=target/nextest/default/junit.xml status total failed
    rm -f "$report"
    wrapped cargo nextest run --workspace --locked --cargo-profile "$profile" "$@"
    status=$?
    cp "$report" "$logs/$step.xml" || return 1
    grep -o 'SKIPPED [^<]*' "$report"
    total=$(grep -c '<testcase ' "$report")
    failed=$(grep -cE '<(failure|error)[ >]' "$report")
    echo "test result: $((total - failed)) passed; $failed failed"
    return $status
}
