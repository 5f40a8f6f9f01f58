# The ConfigMap $STATEFULSET-members, whose entries are a pod's variables from its next start on. The chart does not manage it.

# recorded JSONPATH
recorded() { lookup "$1" configmap "$STATEFULSET-members"; }

# peer_url POD: derives it from that of the first pod, as in etcd-0=https://etcd-0.etcd-peers.etcd.svc:2380.
peer_url() {
  local pod=$1
  local list first_entry first_url
  list=$(kubectl get configmap "$STATEFULSET-bootstrap" --output jsonpath='{.data.ETCD_INITIAL_CLUSTER}') || return
  [ -n "$list" ] || return 1
  first_entry=${list%%,*}
  first_url=${first_entry#*=}
  # The name of a pod's Service begins with that of its StatefulSet.
  sed "s|//[^.]*\.$STATEFULSET|//$pod.${pod%-*}|" <<<"$first_url"
}

# set_members INITIAL_CLUSTER [VARIABLE=VALUE...]: replaces the entries. An order stays, unless these variables supersede it.
set_members() {
  local entries=(ETCD_INITIAL_CLUSTER_STATE=existing "ETCD_INITIAL_CLUSTER=$1" "${@:2}")
  local kept name value manifest
  case $* in
    *POD_RECOVERY=*) kept= ;;
    *POD_UNFINISHED_RECOVERY=*) kept=POD_RECOVERY ;;
    *POD_EMPTY=*) kept="POD_RECOVERY POD_UNFINISHED_RECOVERY" ;;
    *) kept="POD_RECOVERY POD_UNFINISHED_RECOVERY POD_EMPTY" ;;
  esac
  for name in $kept; do
    value=$(recorded "{.data.$name}") || return
    if [ -n "$value" ]; then
      entries+=("$name=$value")
    fi
  done
  manifest=$(kubectl create configmap "$STATEFULSET-members" "${entries[@]/#/--from-literal=}" --dry-run=client --output yaml) || return
  kubectl apply --filename - <<<"$manifest"
}

# record_members [VARIABLE=VALUE]: writes the current members to the ConfigMap, so that a member without data joins them.
record_members() {
  local members list
  members=$(ctl member list) || return
  # A member that has not started has no name yet, so its peer URL tells the pod.
  list=$(sed -E 's|.* (https?://([^.]+)[^,]+:2380).*|\2=\1|' <<<"$members" | paste -s -d , -)
  set_members "$list" "$@"
}
