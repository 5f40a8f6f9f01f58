# Runs jobs, and suspends those that save snapshots.

# run_job NAME: runs the job on standard input. It is kept only if it fails.
run_job() {
  complete_job "$1" || return
  delete_job "$1"
}

# complete_job NAME: runs the job on standard input, and prints its log.
complete_job() {
  local job=$1
  await_job "$job" || return
  kubectl logs "job/$job" || true
  if ! has_succeeded "$job"; then
    echo "the job failed: see kubectl logs job/$job" >&2
    return 1
  fi
}

# await_job NAME: creates the job on standard input, and waits until it has succeeded or failed.
await_job() {
  local job=$1
  delete_job "$job" || return
  kubectl create --filename - || return
  retry kubectl wait --for jsonpath='{.status.conditions[0].type}' "job/$job" --timeout 60s
}

# has_succeeded NAME: asks the conditions. Kubernetes sets SuccessCriteriaMet before it counts the pod as succeeded.
has_succeeded() { [[ $(lookup '{.status.conditions[*].type}' job "$1") =~ SuccessCriteriaMet|Complete ]]; }

delete_job() { kubectl delete job "$1" --ignore-not-found --cascade=foreground; }

# image_job COMMAND...: prints a job that runs it with the image that a new pod would get.
image_job() {
  local metadata pod container
  metadata=$(fields_at metadata annotations) || return
  pod=$(fields_at spec serviceAccountName imagePullSecrets securityContext nodeSelector tolerations) || return
  container=$(fields_at 'spec.containers[0]' name image imagePullPolicy securityContext) || return
  container+="command: [$(quoted "$@")], resources: {limits: {cpu: 100m, memory: 128Mi}}"
  kubectl create job "$STATEFULSET-image" --image none --dry-run=client --output yaml |
    patched "spec: {backoffLimit: 0, template: {metadata: {$metadata}, spec: {$pod containers: [{$container}]}}}" --type merge
}

# fields_at PATH FIELD...: prints these fields of the pods' template as entries of a YAML map.
fields_at() {
  local path=$1
  local field template=
  for field in "${@:2}"; do
    template+="$field: {.spec.template.$path.$field} , "
  done
  lookup "$template" statefulset "$STATEFULSET"
}

# suspend_snapshots true|false
suspend_snapshots() {
  local selector=app.kubernetes.io/name=$STATEFULSET,app.kubernetes.io/component=snapshot
  local names
  names=$(kubectl get cronjob --selector "$selector" --output name) || return
  kubectl patch $(grep "/$STATEFULSET-snapshot-" <<<"$names") --patch "{\"spec\": {\"suspend\": $1}}"
}
