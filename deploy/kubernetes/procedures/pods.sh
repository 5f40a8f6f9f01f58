# Asks, ends and starts the members' pods.

# These print all names that the chart's pods can have.
voter_pods() { printf '%s\n' "$STATEFULSET-"{0..6}; }
replica_pods() { printf '%s\n' "$STATEFULSET-replica-"{0..9}; }
all_pods() { voter_pods && replica_pods; }
# except POD: prints the other names on standard input.
except() { grep -vxF "$1"; }

ctl() { kubectl exec "$VIA" -- etcdctl "$@"; }
serves() { kubectl exec "$1" -- etcdctl get health; }
replicas() { kubectl get statefulset "$STATEFULSET" --output jsonpath='{.spec.replicas}'; }
scale() { kubectl scale statefulset "$STATEFULSET" --replicas "$1"; }

# metrics POD: this needs no quorum, password or DNS, and passes the NetworkPolicy.
metrics() (
  local pod=$1
  local address
  exec 4< <(exec kubectl port-forward "$pod" :2381)
  trap "kill $! 2>/dev/null || true" EXIT
  # kubectl prints: Forwarding from ADDRESS -> 2381
  if read -r -t 30 -u 4 _ _ address _; then
    curl --silent --noproxy '*' --max-time 30 "http://$address/metrics" && exit
  fi
  echo "$pod does not answer, so its data cannot be compared" >&2
  exit 1
)

# Succeeds if every member serves a linearizable read. Unlike `endpoint health` it ignores alarms,
# so that an update can raise the quota.
all_serve() {
  local count n pod
  count=$(replicas) || return
  for ((n = 0; n < count; n++)); do
    pod=$STATEFULSET-$n
    serves "$pod" && continue
    if [ "$(lookup '{.status.phase}' pod "$pod")" = Pending ]; then
      echo "$pod is pending; if its volume is lost for good, delete the claim data-$pod and the pod" >&2
    fi
    return 1
  done
}

# runs POD: a member runs there, with a leader or without.
runs() { [[ $(metrics "$1" 2>/dev/null) = *etcd_raft* ]]; }

# none_runs POD...
none_runs() {
  local pod
  for pod; do
    if runs "$pod"; then
      return 1
    fi
  done
}

# none_serves POD...: a member serves without being ready after an alarm, and is ready but refuses etcdctl after a new password.
none_serves() {
  local conditions pod
  conditions=$(readiness pod "$@") || return
  [[ $conditions != *True* ]] || return 1
  for pod; do
    # Where no member runs, etcdctl would wait for its timeout.
    runs "$pod" || continue
    if serves "$pod" &>/dev/null; then
      return 1
    fi
  done
}

# have_ended FILTER POD...: none of these pods exists and passes the JSONPath filter.
have_ended() {
  local filter=$1
  local left
  left=$(lookup "{range .items[$filter]}{.metadata.name} on {.spec.nodeName}, {end}" pod "${@:2}") || return
  if [ -n "$left" ]; then
    echo "pods can take a minute to end: ${left%, }; if a node is dead, make sure that it is off, and run: kubectl delete node NAME" >&2
    return 1
  fi
}

# end_pods POD...: they do not wait for the quorum.
end_pods() { kubectl delete pod "$@" --ignore-not-found --grace-period 30 --wait=false; }

# replace_pods POD...: afterwards each of them that runs has read the ConfigMap as it is now.
replace_pods() {
  end_pods "$@" || return
  retry have_ended '?(.metadata.deletionTimestamp)' "$@"
}

stop_members() {
  scale 0 || return
  retry have_ended '*' $(voter_pods)
}
