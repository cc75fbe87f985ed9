# shellcheck shell=bash
# Sourced by the `check` scripts of the client libraries: counts steps and prints the summary that tests/run reads.
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
ANNALS=$(realpath -m "${ANNALS:-$root/target/debug/annals}")
export ANNALS
conformance=$root/tests/clients/conformance/run
passed=0 failed=0 skipped=0

step() { # NAME COMMAND...: prints the output of the command only if it fails, except for what it skipped
    local name=$1 started=$SECONDS output
    shift
    if output=$("$@" 2>&1); then
        grep '^SKIPPED ' <<<"$output"
        echo "$name: ok ($((SECONDS - started)) s)"
        passed=$((passed + 1))
    else
        printf '%s\n%s: FAILED\n' "$output" "$name"
        failed=$((failed + 1))
        return 1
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

if_changed() { # STAMP FUNCTION PATH...: calls the function unless it has succeeded with the same files under the paths
    local digest
    digest=$(find "${@:3}" -name node_modules -prune -o -type f -print0 | sort -z | xargs -0 sha256sum | sha256sum)
    [ "$(cat "$1" 2>/dev/null)" = "$digest" ] || { rm -f "$1" && "$2" && echo "$digest" >"$1"; }
}

with_server() ( # COMMAND...: runs it with $ANNALS_PROFILE naming a new, empty server
    data=$(mktemp -d)
    exec {output}< <(exec "$ANNALS" dev --memory --listen 127.0.0.1:0 --data "$data" 2>&1)
    server=$!
    trap 'kill "$server"; wait "$server"; rm -rf "$data"' EXIT
    while read -r line <&"$output" && [[ $line != "annals is ready"* ]]; do echo "$line"; done
    ANNALS_PROFILE=$data/profile.toml "$@"
)

blocks() { # LANGUAGE PAGE: prints the code blocks of a Markdown page that are marked so
    awk -v fence="\`\`\`$1" '/^```/ { inside = ($0 == fence); next } inside' "$2"
}
