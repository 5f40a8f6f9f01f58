# How the shell orders a recovery, whose id is POD.TIME. The pods read the order when they start.
#
# 1. `announce`: a member that serves from now on notes that on its volume, and will skip the recovery.
# 2. POD_UNFINISHED_RECOVERY: POD follows while `await_first` runs, unless the earlier cluster has come back. The
#    others wait for it.
# 3. POD_RECOVERY: POD has followed. Every other pod sets its data aside, however late it starts.

# new_recovery POD: prints an id.
new_recovery() { echo "$1.$(date -u +%Y%m%d-%H%M%S)"; }

# announce ID
announce() { kubectl annotate statefulset "$STATEFULSET" --overwrite "etcd-rust/recovery=$1"; }

is_forcing() { [ "$(recorded '{.data.ETCD_FORCE_NEW_CLUSTER}')" = true ]; }

# Prints its id, or nothing.
unfinished_recovery() {
  local id
  id=$(recorded '{.data.POD_UNFINISHED_RECOVERY}') || return
  if [ -z "$id" ] && is_forcing; then
    # A forced recovery is unfinished, whichever entry has its id. The pods read it so too.
    id=$(recorded '{.data.POD_RECOVERY}') || return
  fi
  echo "$id"
}

# These take an id, and print the line in which its pod says so.
follows() { kubectl logs "${1%.*}" | grep -F "$1"; }
skips() { kubectl logs "${1%.*}" | grep -o "skipping the recovery of ${1#*.}[^\"]*"; }

# held_for POD: prints the pod that is being forced, if this one was compared for that order, and is kept from starting by it.
held_for() {
  local pod=$1
  local compared id order log
  is_forcing || return 0
  compared=$(recorded '{.data.COMPARED_PODS}') || return
  [[ " $compared " = *" $pod "* ]] || return 0
  id=$(unfinished_recovery) || return
  order="the recovery of ${id#*.}"
  # A container that has just restarted has yet to decide.
  log=$(kubectl logs "$pod"; kubectl logs "$pod" --previous) || true
  if [[ $log = *"$order is unfinished"* && $log != *"skipping $order"* ]]; then
    echo "${id%.*}"
  fi
}

# has_decided ID
has_decided() {
  local id=$1
  follows "$id" && return
  skips "$id" && return
  echo "${id%.*} has not started anew: see kubectl describe pod" >&2
  return 1
}

# heartbeat ID: shows its pod that the procedure still runs, and succeeds once that pod has decided.
heartbeat() {
  local id=$1
  kubectl annotate statefulset "$STATEFULSET" --overwrite "etcd-rust/heartbeat=$id $SECONDS" || return
  has_decided "$id"
}

# await_first ID: waits until its pod has followed it. If the pod skips it, the recovery is called off.
await_first() {
  local id=$1
  retry heartbeat "$id" || return
  if skips "$id" >&2; then
    call_off_recovery || return
    refuse "the earlier cluster has come back, so the recovery is called off"
  fi
}

# Withdraws an unfinished recovery, unless its pod has followed it. This needs no quorum.
call_off_recovery() {
  local removed="POD_UNFINISHED_RECOVERY: null, ETCD_FORCE_NEW_CLUSTER: null"
  local id finished
  id=$(unfinished_recovery) || return
  [ -n "$id" ] || refuse "no recovery is unfinished" || return
  call_off_on_volume "$id" || return
  finished=$(recorded '{.data.POD_RECOVERY}') || return
  if [ "$finished" = "$id" ]; then
    removed+=", POD_RECOVERY: null"
  fi
  kubectl patch configmap "$STATEFULSET-members" --patch "data: {$removed}"
}

# call_off_on_volume ID: a job asks the volume of its pod, which may not run, and notes there that it is called off.
call_off_on_volume() {
  local id=$1
  local pod=${id%.*}
  local claim node
  claim=$(lookup '{.metadata.name}' pvc "data-$pod") || return
  [ -n "$claim" ] || return 0
  # While the pod exists, only its node can mount the claim.
  node=$(lookup '{.spec.nodeName}' pod "$pod") || return
  image_job /usr/local/bin/etcdctl pod "--call-off=$id" /var/lib/etcd/data |
    with_pod "nodeName: '$node', volumes: [{name: data, persistentVolumeClaim: {claimName: $claim}}],
      containers: [{name: etcd, volumeMounts: [{name: data, mountPath: /var/lib/etcd}]}]" |
    run_job "$STATEFULSET-image" || refuse "$pod may have followed the recovery: recover again"
}
