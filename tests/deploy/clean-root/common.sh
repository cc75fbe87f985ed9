# shellcheck shell=bash
# What the checks share. They run inside a system that `run` has booted, with the tree in /source and packages in /dist.
set -Eeuo pipefail
trap 'echo "${BASH_SOURCE[0]}:$LINENO failed: $BASH_COMMAND"' ERR
[ "$(hostname)" = clean ] && [ -d /source ] || { echo "this changes the system: start it by ./run" >&2; exit 64; }

architecture=$(dpkg --print-architecture)
units=(annals-transactor annals-peer)
schema='[{:db/ident :note/text :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]'
texts='[:find ?text :where [_ :note/text ?text]]'

expect() { # TEXT COMMAND...: it prints that
    local said
    said=$("${@:2}") || true
    [ "$said" = "$1" ] || { echo "'${*:2}' printed '$said', not '$1'"; return 1; }
    echo "ok: ${*:2}: ${1:-nothing}"
}

documented() { # HEADING: the first block of commands below it in deploy/README.md
    awk -v heading="## $1" '$0 == heading { below = 1 } below && sub(/^    /, "") { print; begun = 1; next } begun { exit }' \
        /source/deploy/README.md
}

unit() { # PROPERTY UNIT
    systemctl show --value --property "$1" "$2"
}

start_as_documented() {
    eval "$(documented systemd)" >/dev/null
    echo "$schema" '[{:note/text "kept"}]' | annals transact notes >/dev/null
    serves
}

serves() { # both units run, have not failed on the way, and have the note
    expect '#{["kept"]}' annals query notes "$texts"
    for name in "${units[@]}"; do
        expect 0 unit NRestarts "$name"
    done
}
