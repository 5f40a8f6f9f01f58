# What all procedures are made of: refusing, waiting, and reading and editing objects.

refuse() {
  echo "changed nothing: $*" >&2
  return 1
}

# retry COMMAND...: repeats it until it succeeds, and prints each new error.
retry() {
  local deadline=$((SECONDS + WAIT_SECONDS))
  local output error last_error=
  until output=$("$@" 2>&1); do
    error=$(sed '/^command terminated with exit code/d' <<<"$output" | tail -n 1)
    if [ "$error" != "$last_error" ]; then
      echo "waiting for $1: $error" >&2
    fi
    last_error=$error
    if ((SECONDS >= deadline)); then
      echo "gave up after $WAIT_SECONDS s" >&2
      return 1
    fi
    sleep 2
  done
}

# lookup JSONPATH KIND NAME...: prints nothing for a missing object.
lookup() { kubectl get "${@:2}" --ignore-not-found --output "jsonpath=$1"; }

# readiness KIND NAME...: prints True, False or Unknown for each object.
readiness() { lookup '{..conditions[?(.type=="Ready")].status}' "$@"; }

# values_of NAME: prints the rest of each line of standard input that begins with this word.
values_of() { sed -n "s/^$1 //p"; }

# quoted WORD...: prints them as the items of a YAML list.
quoted() {
  local word
  for word; do
    printf '"%s",' "$word"
  done
}

# These print the manifest on standard input with a change.
patched() { kubectl patch --local --filename - --output yaml --patch "$@"; }
with_pod() { patched "spec: {template: {spec: {$1}}}"; }
with_variable() { kubectl set env --local --filename - --output yaml "$@"; }
