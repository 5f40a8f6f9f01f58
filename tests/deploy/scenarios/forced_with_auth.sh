# With auth.enabled, two of three pods lose their data. The recovery compares them, and needs no --accept-loss.
source $CHECK/scripts/control_plane.sh

render --set auth.enabled=true,auth.rootPassword=secret --set-json 'extraEnvVars=[{"name":"ETCD_BCRYPT_COST","value":"4"}]'
settled 3
hold_lease
VIA=etcd-2 eventually prints value ctl get leased --print-value-only
eventually test -e "$(volume_of data-etcd-2)/data/auth-enabled"
try_anonymously &
# A leader that has seen the others' ends could let them rejoin.
kill -STOP $(processes etcd-2)
lose_data etcd-0 etcd-1
kill -KILL $(processes etcd-2)
for pod in etcd-0 etcd-1; do eventually logs $pod "cannot rejoin"; done
eventually none_is_ready

say "a pod without data is not forced"
refuses "more writes than etcd-0" force_new_cluster etcd-0

before_the_survivor_ends() {
  kubectl() {
    if [[ $* = "delete pod etcd-2 "* ]]; then refuse interrupted; else command kubectl "$@"; fi
  }
  "$@"
}

say "a pod that comes back during an interruption does not count as compared"
with_etcd_1_on_a_dead_node() {
  eval "real_$(declare -f metrics)"
  metrics() { [ "$1" != etcd-1 ] && real_metrics "$1"; }
  eval "real_$(declare -f readiness)"
  readiness() { if [[ $1 = node/* ]]; then echo Unknown; else real_readiness "$@"; fi; }
  "$@"
}
refuses interrupted with_etcd_1_on_a_dead_node before_the_survivor_ends force_new_cluster etcd-2
for pod in etcd-0 etcd-1; do eventually logs $pod "another pod is being forced"; done
refuses "etcd-1 cannot be compared" force_new_cluster etcd-2
call_off_recovery
kubectl delete pod etcd-0 etcd-1 --grace-period=1
eventually check_pods --force etcd-2

say "an interrupted recovery goes on, although its order keeps the others from being compared again"
refuses interrupted before_the_survivor_ends force_new_cluster etcd-2
for pod in etcd-0 etcd-1; do eventually logs $pod "another pod is being forced"; done
say "the survivor restarts without the procedure, and forces nothing"
kubectl delete pod etcd-2 --grace-period=1
eventually logs etcd-2 "its procedure does not run"
documented runbook-lost-quorum/with-helm-1
settled 3
clients_learn
[ -d "$(volume_of data-etcd-2)/replaced-1/member" ]
prints "" cat anonymous
