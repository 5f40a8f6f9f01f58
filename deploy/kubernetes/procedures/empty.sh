# Gives one member the data of the others.

# empty_member POD: it sets its data aside, and copies those of the leader. The others must have a leader without it.
empty_member() {
  local pod=$1
  local VIA=$STATEFULSET-0
  local id earlier_id
  if [ "$pod" = "$VIA" ]; then
    VIA=$STATEFULSET-1
  fi
  kubectl get "pod/$pod" >/dev/null || return
  earlier_id=$(recorded '{.data.POD_EMPTY}') || return
  if [ -n "$earlier_id" ] && [ "${earlier_id%.*}" != "$pod" ]; then
    refuse "empty_member ${earlier_id%.*} has not finished: run that again first"
    return
  fi
  check_pods || return

  id=$(new_recovery "$pod")
  record_members "POD_EMPTY=$id" || return
  kubectl delete pod "$pod" --wait=false || return
  retry has_decided "$id" || return
  retry record_members POD_EMPTY= || return
  if skips "$id" >&2; then
    refuse "$pod keeps its data: run this again once the others have a leader"
    return
  fi
  retry serves "$pod"
}
