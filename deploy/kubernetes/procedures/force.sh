# Makes a cluster of one pod's data, after the quorum is lost.

# force_new_cluster POD [--accept-loss]: once that pod serves, the others set their data aside. A second call goes on
# where the first was interrupted.
force_new_cluster() {
  local survivor=$1
  local VIA=$survivor
  local id others
  [[ $survivor = "$STATEFULSET"-[0-6] ]] || refuse "$survivor is no voter of the StatefulSet $STATEFULSET" || return
  kubectl get "pod/$survivor" "pvc/data-$survivor" >/dev/null || return

  id=$(unfinished_recovery) || return
  if is_forcing && [ "${id%.*}" = "$survivor" ]; then
    none_serves $(voter_pods | except "$survivor") || refuse "another voter serves, so run call_off_recovery" || return
  else
    id=$(new_recovery "$survivor")
    order_force "$id" "${2-}" || return
  fi

  # No other member may run when the survivor restarts.
  others=$(all_pods | except "$survivor")
  replace_pods $others || return
  end_pods "$survivor" || return
  await_first "$id" || return
  retry serves "$survivor" || return

  # This also removes ETCD_FORCE_NEW_CLUSTER.
  retry record_members "POD_RECOVERY=$id" || return
  replace_pods $others || return
  retry all_serve
}

# order_force ID OPTION: checks that its pod may be forced, and records the order.
order_force() {
  local id=$1
  local option=$2
  local survivor=${id%.*}
  local has_quorum="a member is ready or serves, so the cluster has a quorum"
  local flags=(--force "$survivor")
  local url
  if [ "$option" = --accept-loss ]; then
    flags+=(--accept-loss)
  fi
  url=$(peer_url "$survivor") || return
  retry kubectl wait --for jsonpath='{.status.phase}'=Running "pod/$survivor" --timeout 5s || return
  # A member that has just started needs a moment. One that stays silent is left to the comparison.
  WAIT_SECONDS=20 retry metrics "$survivor" 2>/dev/null || true

  none_serves $(voter_pods) || refuse "$has_quorum" || return
  check_pods "${flags[@]}" || return
  announce "$id" || return
  # The quorum may have come back during the comparison.
  none_serves $(voter_pods) || refuse "$has_quorum" || return
  set_members "$survivor=$url" ETCD_FORCE_NEW_CLUSTER=true "POD_UNFINISHED_RECOVERY=$id"
}
