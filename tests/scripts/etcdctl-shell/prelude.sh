# Functions for the scripts in this directory.
set -o pipefail

# Filters that mask what varies between two runs.
ids() { sed -E 's/ *[0-9a-f]{12,20}/ ID/g'; }
cells() { sed -E 's/(─)+/─/g; s/ +/ /g'; }
numbers() { sed -E 's/[0-9]+(\.[0-9]+)?(ms|µs|s| kB| MB| B)?/N/g; s/(─)+/─/g; s/ +/ /g'; }

# Runs etcdctl with other endpoints. $DEAD is a socket that does not exist.
at() { env -u ETCDCTL_ENDPOINTS etcdctl --endpoints "$@"; }
DEAD=unix://missing:0

# Runs a transaction of three sections, with further arguments as flags.
txn() { for part in "${@:1:3}"; do printf "%s${part:+\n}\n" "$part"; done | etcdctl txn "${@:4}"; }

# Repeats a command until it succeeds.
await() {
    until "$@" >/dev/null 2>&1; do
        ((SECONDS < 120)) || { echo "bash: timeout: $*" >&2; return 1; }
        sleep 0.02
    done
}
prints() { [[ $("${@:2}") =~ $1 ]]; }
fails() { "$@" 2>&1 || echo "exit $?"; }

# Makes a script stop at the first failure, and end its jobs.
scenario() {
    set -e
    export ETCDCTL_COMMAND_TIMEOUT=60s ETCDCTL_DIAL_TIMEOUT=60s
    trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR
    trap 'kill $(jobs -pr) 2>/dev/null || true' EXIT
}
