# Functions of earlier releases, which procedures.sh sources. Change the chart's values instead.
# The claim of a removed member stays. With chart 0.1, delete it before you add that member again.

# Pods of other charts may have the same app.kubernetes.io/name.
voters_selector() { echo "statefulset.kubernetes.io/pod-name in ($(echo "$STATEFULSET-"{0..6} | tr ' ' ,))"; }

# Replaces the pods from the last to the first, each only while all members serve.
restart_members() {
  local n
  n=$(replicas) || return
  while ((n-- > 0)); do
    retry all_serve && kubectl delete pod "$STATEFULSET-$n" || return
  done
  retry all_serve
}

# change_member add|add-replica|remove POD: does nothing if the change has been made already.
change_member() {
  local line url
  # Since chart 0.2 a pod adds itself, after it has set the data of a removed member aside.
  line=$(kubectl get statefulset "$STATEFULSET" --output jsonpath='{..command}') || return
  [[ $1 = remove || $line != *--statefulset=* ]] || return 0
  url=$(peer_url "$2") && line=$(ctl member list) || return
  line=$(sed -n "\|$url|p" <<<"$line")
  case $1 in
    add) [ -n "$line" ] || ctl member add "$2" --learner --auto-promote --peer-urls "$url" ;;
    add-replica) [ -n "$line" ] || ctl member add "$2" --learner --peer-urls "$url" ;;
    remove) [ -z "$line" ] || ctl member remove "${line%%,*}" ;;
  esac
}

# add_member POD: the pod joins as a learner, and the leader promotes it once it keeps up.
add_member() {
  local count n=${1##*-}
  count=$(replicas) && retry change_member add "$1" && retry record_members &&
    scale $((count > n ? count : n + 1)) && retry serves "$1"
}

# Removes the member with the highest number.
remove_last_member() {
  local n
  n=$(replicas) && ((--n > 0)) && retry change_member remove "$STATEFULSET-$n" && retry record_members &&
    scale "$n" &&
    kubectl wait --for delete "pod/$STATEFULSET-$n" --timeout "${WAIT_SECONDS}s"
}

# scale_members COUNT: adds or removes one member at a time, each only while all members serve.
scale_members() {
  local count VIA=$STATEFULSET-0
  [[ ${1-} = [1-7] ]] || { echo "the number of members must be 1 to 7" >&2; return 1; }
  while retry all_serve && count=$(replicas); do
    if ((count < $1)); then
      add_member "$STATEFULSET-$count" || return
    elif ((count > $1)); then
      remove_last_member || return
    else
      return 0
    fi
  done
  return 1
}

# Makes the pods of the chart's readReplicas members. Removes the replicas beyond them.
sync_read_replicas() {
  local count n set=$STATEFULSET-replica
  count=$(kubectl get statefulset "$set" --ignore-not-found --output jsonpath='{.spec.replicas}') || return
  for ((n = 9; n >= 0; n--)); do
    if ((n < count)); then
      retry change_member add-replica "$set-$n" || return
    else
      retry change_member remove "$set-$n" || return
    fi
  done
  retry record_members || return
  for ((n = 0; n < count; n++)); do retry serves "$set-$n" || return; done
}

restore() { try_restore "$@" && replace_volumes "$@"; }

# check_pods does what these did. SURVEY is what survey_pods prints.
check_image() { check_survey ""; }
# has_most POD SURVEY
has_most() { check_survey "$2" --force "$1"; }
# begin_recovery POD [EXEMPT]: sets the caller's `id` and `survey`.
begin_recovery() {
  survey=$(survey_pods) || return
  check_survey "$survey" ${2:+--force "$2" --accept-loss} || return
  id=$(new_recovery "$1")
}
