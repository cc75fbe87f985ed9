# shellcheck shell=bash
# shellcheck disable=SC2034,SC2154 # variables that it shares with the scripts
# Sourced by the test scripts: counts steps, skips what needs a missing tool, and prints the summary that tests/run reads.
# Like those scripts, it uses only what macOS also has: Bash 3.2, and no GNU options.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
conformance=$root/tests/clients/conformance/run
venv=$root/target/python/env
# The command with which `suite` starts Python.
python=(python3)
passed=0 failed=0 skipped=0

absolute() { if [[ $1 = /* ]]; then echo "$1"; else echo "$PWD/$1"; fi; }

# The output directory of Cargo, which also has the examples.
ANNALS_BUILD=${ANNALS_BUILD:-$root/target/debug}
ANNALS=$(absolute "${ANNALS:-$ANNALS_BUILD/annals}")
export ANNALS PATH=$PATH:/usr/sbin:$root/target/programs/bin PYTHONPYCACHEPREFIX=$root/target/python/bytecode

step() { # NAME COMMAND...: prints the output of the command only if it fails, except for what it skipped
    local name=$1 started=$SECONDS output
    shift
    if ! output=$("$@" 2>&1); then
        printf '%s\n%s: FAILED\n' "$output" "$name"
        failed=$((failed + 1))
        return 1
    fi
    if grep '^SKIPPED ' <<<"$output" && [[ $output = *"test result: 0 passed"* ]]; then
        skipped=$((skipped + 1))
    else
        echo "$name: ok ($((SECONDS - started)) s)"
        passed=$((passed + 1))
    fi
}

skip() { # WHAT WHY
    echo "SKIPPED $1: $2"
    skipped=$((skipped + 1))
}

finish() {
    echo "test result: $passed passed; $failed failed; $skipped skipped"
    exit $((failed > 0))
}

need() { # WHAT REMEDY COMMAND...: skips the rest of the script unless the command succeeds
    "${@:3}" >/dev/null 2>&1 || { skip "$1" "$2" && finish; }
}

has_node() { command -v npm && node -e 'process.exit(+(parseInt(process.versions.node) < 26))'; }

need_node() { need "$1" "install Node.js 26 or newer, with npm" has_node; }

need_wasm() {
    need "$1" "run 'rustup target add wasm32-unknown-unknown'" \
        "$root/client/annals-replica/wasm/compile" --require
}

need_git() { need "$1" "install git, and run the tests in a clone" git -C "$root" rev-parse HEAD; }

need_python() { need "$1" "install Python 3.14 or newer" python3 -c 'import sys; sys.exit(sys.version_info < (3, 14))'; }

need_packages() { # WHAT: installs the Python environment, and puts it on the PATH
    local version
    version=$(<"$root/.python-version")
    need "$1" "install Python $version with venv" "python$version" -c 'import ensurepip'
    need "$1" "install the Python packages with 'tests/support/install python', which needs PyPI" \
        "$root/tests/support/install" python
    PATH=$venv/bin:$PATH
}

suite() { # NAME [full] [PYTEST-ARGUMENT...]: runs tests/NAME. `full` adds the tests with that marker.
    local name=$1 options=(-m 'not full')
    shift
    cd "$root/tests/$name" || exit 1
    if [ "${1:-}" = full ]; then
        name=$name-full options=(--full)
        shift
    fi
    exec "${python[@]}" -m pytest --junitxml "$root/target/logs/$name.xml" "${options[@]}" "$@"
}

on() { # 'VERB...' COMMAND...: runs the command if $verb is one of these
    [[ " $1 " != *" $verb "* ]] || "${@:2}"
}

if_changed() { # STAMP FUNCTION PATH...: calls the function unless it has succeeded with the same files under the paths
    local digest
    digest=$(find "${@:3}" -name node_modules -prune -o -type f -exec cksum {} + | sort | cksum) || return 1
    [ "$(cat "$1" 2>/dev/null)" = "$digest" ] || { rm -f "$1" && "$2" && echo "$digest" >"$1"; }
}

locked() ( # LOCK COMMAND...: runs it in one script at a time. The lock is a link that names its holder's process.
    lock=$(absolute "$1")
    mkdir -p "${lock%/*}" && [ -w "${lock%/*}" ] || exit 1
    until ln -s $$ "$lock" 2>/dev/null; do
        holder=$(readlink "$lock")
        kill -0 "$holder" 2>/dev/null || [ "$(readlink "$lock")" != "${holder:-none}" ] || rm -f "$lock"
        sleep 0.5
    done
    trap 'rm -f "$lock"' EXIT
    "${@:2}"
)

with_server() ( # COMMAND...: runs it with $ANNALS_PROFILE naming a new, empty server
    data=$(mktemp -d)
    "$ANNALS" dev --memory --listen 127.0.0.1:0 --data "$data" >"$data/output" 2>&1 &
    server=$!
    trap 'kill "$server"; wait "$server"; rm -rf "$data"' EXIT
    until grep -qs '^annals is ready' "$data/output"; do
        kill -0 "$server" && sleep 0.1 || { cat "$data/output" && exit 1; }
    done
    ANNALS_PROFILE=$data/profile.toml "$@"
)

blocks() { # LANGUAGE PAGE: prints the code blocks of a Markdown page that are marked so
    awk -v fence="\`\`\`$1" '/^```/ { inside = ($0 == fence); next } inside' "$2"
}
