# Runs one scenario on a disposable machine: xtask (`manual-check`, `deploy-check`, `dist-check`) starts this
# script in new PID, mount and network namespaces. Nothing outside is reachable, the system
# directories that the documented commands change are private, and all processes end with the script.
#
# The working directory has bin (Kubernetes' and etcd's programs), cni (its network plugins), image (the image's files),
# image.tar, deploy, scripts (this directory), definitions (CRDs), blocks (the pages' commands) and covered.
# For hosts with systemd it also has debian-12 and debian-13 (their roots) and the package.
# For a release it has dist (its files), bundle (its unpacked image), dpkg (this machine's records) and debian-fresh instead.
set -Eeuo pipefail
[ $$ = 1 ] || { echo "run this with cargo xtask deploy-check --control-plane" >&2; exit 1; }

umask 022
CHECK=/run/check
mount --types tmpfs tmpfs /run
mkdir $CHECK
mount --no-canonicalize --bind . $CHECK
for directory in /etc /usr; do
  mkdir --parents /run/{upper,work}$directory
  mount --types overlay overlay $directory \
    --options lowerdir=$directory,upperdir=/run/upper$directory,workdir=/run/work$directory
done
for directory in /root /opt /var/lib /usr/local/bin /etc/kubernetes; do
  mkdir --parents $directory
  mount --types tmpfs --options mode=755 tmpfs $directory
done
rm --force /etc/resolv.conf
echo "127.0.0.1 localhost" > /run/hosts && cp --remove-destination /run/hosts /etc/hosts
ip link set lo up
export HOME=/root PATH=$CHECK/image/usr/local/bin:$CHECK/bin:$PATH
mkdir "$CHECK/$1"
cd "$CHECK/$1"
cp --recursive $CHECK/deploy .

# The scenario's own lines go to the terminal, and the commands' output to a file.
COMMANDS_LOG=$PWD/commands.log
exec 3>&1 >commands.log 2>&1
trap '((BASH_SUBSHELL)) || fail "${BASH_SOURCE[0]##*/}:$LINENO: $BASH_COMMAND"' ERR

say() { echo "== $*"; printf '%4d s  %s\n' $SECONDS "$*" >&3; }
# A scenario redefines this to print what explains a failure.
diagnose() { :; }
fail() { tail --lines 30 "$COMMANDS_LOG" >&3; (diagnose) >&3 2>&1 || true; say "FAILED: $*"; exit 1; }

# documented PAGE/HEADING-N: runs the n-th block of commands under that heading.
documented() {
  say "$1"
  echo "$1" >> $CHECK/covered
  source "$CHECK/blocks/$1"
}

# text_block PAGE/HEADING-N: prints the n-th `text` block under that heading.
text_block() {
  awk -v wanted="${1#*/}" '
    $1 == "```" { fence = ""; next }
    $1 ~ /^```/ { fence = $1 == "```text" ? heading "-" ++count[heading] : "other"; next }
    fence == wanted { print }
    !fence && /^#/ { heading = tolower($0); gsub(/[^a-z0-9]+/, "-", heading); gsub(/^-|-$/, "", heading) }
  ' "$CHECK/deploy/manual/${1%/*}.md"
}

# shows PAGE/HEADING-N [FILE]: the n-th `text` block under that heading is what the last documented block
# has printed, or is in the file. Each of its lines must have a real line with the same words in the same order.
# Sizes and words with a digit do not count, since ids, revisions and times differ between runs.
shows() {
  local shown actual line pattern
  shown=$(text_block "$1")
  [ -n "$shown" ] || fail "the manual has no text block $1"
  actual=$(awk '/^== / { count = 0; next } { lines[count++] = $0 } END { for (n = 0; n < count; n++) print lines[n] }' \
    "${2:-$COMMANDS_LOG}")
  while read -r line; do
    pattern=$(sed -E 's/[0-9] [kMG]i?B/0/g; s/[[:alnum:]]*[0-9][[:alnum:]]*//g; s/[^[:alpha:]]+/.*/g' <<< "$line")
    grep --quiet -- "$pattern" <<< "$actual" || { echo "$1 shows a line that was not printed: $line" >&3; return 1; }
  done <<< "$shown"
}

# checked PAGE/HEADING-N [M]: runs that block, which must print the m-th `text` block under its heading, or the n-th.
checked() {
  documented "$1"
  shows "${1%-*}-${2:-${1##*-}}"
}

# skipped PAGE/HEADING-N REASON
skipped() { say "$1 is not run: $2"; echo "$1" >> $CHECK/covered; }

# prints TEXT COMMAND...
prints() {
  local output
  output=$("${@:2}") || return
  [ "$output" = "$1" ] || { echo "${*:2} printed '$output' instead of '$1'"; return 1; }
}

# refuses TEXT COMMAND...: the command fails, and its output contains the text.
refuses() {
  local output
  if output=$("${@:2}" 2>&1); then fail "${*:2} succeeded"; fi
  [[ $output = *"$1"* ]] || fail "${*:2} printed '$output' without '$1'"
}

eventually() {
  local deadline=$((SECONDS + 300))
  until "$@"; do
    ((SECONDS < deadline)) || fail "timed out: $*"
    sleep 1
  done
}

# issue DIRECTORY SUBJECT [ALTERNATIVE_NAMES]: writes tls.crt, tls.key and ca.crt.
issue() {
  local request=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc)
  [ -e ca.key ] || "${request[@]}" -subj /CN=deploy-check -keyout ca.key -out ca.crt
  mkdir --parents "$1"
  cp ca.crt "$1"
  "${request[@]}" -CA ca.crt -CAkey ca.key -subj "$2" -keyout "$1/tls.key" -out "$1/tls.crt" \
    -addext basicConstraints=CA:FALSE ${3:+-addext "subjectAltName=$3"}
}

source "$CHECK/scripts/scenarios/$1.sh"
say passed
