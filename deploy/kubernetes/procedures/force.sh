# Makes a cluster of one pod's data, after the quorum is lost.

# force_new_cluster POD [--accept-loss] [--bump-revision=N]: once that pod serves, the others set their data aside. A
# second call goes on where the first was interrupted. Until that pod is forced, each call compares the copies.
force_new_cluster() {
  local survivor=$1
  local VIA=$survivor
  local option=
  local bump=
  local flag id others other_voters survey
  for flag in "${@:2}"; do
    case $flag in
      --accept-loss) option=$flag ;;
      --bump-revision=[0-9]*) bump=${flag#*=} ;;
      *) refuse "$flag is neither --accept-loss nor --bump-revision=N" || return ;;
    esac
  done
  [[ $survivor = "$STATEFULSET"-[0-6] ]] || refuse "$survivor is no voter of the StatefulSet $STATEFULSET" || return
  kubectl get "pod/$survivor" "pvc/data-$survivor" >/dev/null || return
  retry kubectl wait --for jsonpath='{.status.phase}'=Running "pod/$survivor" --timeout 5s || return
  # A member that has just started needs a moment. One that stays silent is left to the comparison.
  WAIT_SECONDS=20 retry metrics "$survivor" 2>/dev/null || true

  other_voters=$(voter_pods | except "$survivor")
  id=$(unfinished_recovery) || return
  if [ -n "$bump" ] && [ "$bump" != "$(recorded '{.data.POD_BUMP_REVISION}')" ]; then
    # Another bump needs another order.
    id=
  elif is_forcing && [ "${id%.*}" = "$survivor" ]; then
    none_serves $other_voters || refuse "another voter serves, so run call_off_recovery" || return
  else
    id=
  fi

  if [ -n "$id" ] && follows "$id" &>/dev/null; then
    echo "$survivor is forced already"
  elif [ -n "$id" ] && none_runs $other_voters; then
    # The order stays, since the survivor may follow it at any moment.
    survey=$(survey_pods) || return
    compare_with "$survivor" "$option" "$survey" || return
  else
    # A member that runs may have served since an earlier order, and would skip that.
    id=$(new_recovery "$survivor")
    order_force "$id" "$option" "$bump" || return
  fi

  # No other member may run when the survivor restarts.
  others=$(all_pods | except "$survivor")
  replace_pods $others || return
  end_pods "$survivor" || return
  await_first "$id" || return
  retry serves "$survivor" || return
  # It may have met a leader only while it was being forced, and then serves in the earlier cluster.
  if skips "$id" >&2; then
    refuse "the earlier cluster has come back: see runbook-lost-quorum.md#an-interrupted-recovery"
    return
  fi

  # This also removes ETCD_FORCE_NEW_CLUSTER.
  retry record_members "POD_RECOVERY=$id" || return
  replace_pods $others || return
  retry all_serve
}

# order_force ID OPTION [BUMP]: checks that its pod may be forced, and records the order.
order_force() {
  local id=$1
  local option=$2
  local bump=${3-}
  local survivor=${id%.*}
  local has_quorum="a member is ready or serves, so the cluster has a quorum"
  local url survey compared
  url=$(peer_url "$survivor") || return
  none_serves $(voter_pods) || refuse "$has_quorum" || return
  survey=$(survey_pods) || return
  compare_with "$survivor" "$option" "$survey" || return
  compared=$(compared_pods "$survey")
  announce "$id" || return
  # The quorum may have come back during the comparison.
  none_serves $(voter_pods) || refuse "$has_quorum" || return
  set_members "$survivor=$url" ETCD_FORCE_NEW_CLUSTER=true "POD_UNFINISHED_RECOVERY=$id" "COMPARED_PODS=$compared" \
    ${bump:+"POD_BUMP_REVISION=$bump"}
}

# compare_with POD OPTION SURVEY: fails if another copy may have more writes, unless the option is --accept-loss.
compare_with() {
  local flags=(--force "$1")
  if [ "$2" = --accept-loss ]; then
    flags+=(--accept-loss)
  fi
  check_survey "$3" "${flags[@]}" && return
  if is_forcing; then
    echo "A pod that the unfinished recovery holds shows no data. To compare it, run call_off_recovery, delete that pod, and force again." >&2
  fi
  return 1
}
