# With auth.enabled, two of three pods lose their data. The recovery compares them, and needs no --accept-loss.
source $CHECK/scripts/control_plane.sh

render --set auth.enabled=true,auth.rootPassword=secret --set-json 'extraEnvVars=[{"name":"ETCD_BCRYPT_COST","value":"4"}]'
settled 3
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

say "an interrupted recovery goes on, although its order keeps the others from being compared again"
before_the_survivor_ends() {
  kubectl() {
    if [[ $* = "delete pod etcd-2 "* ]]; then refuse interrupted; else command kubectl "$@"; fi
  }
  "$@"
}
refuses interrupted before_the_survivor_ends force_new_cluster etcd-2
for pod in etcd-0 etcd-1; do eventually logs $pod "another pod is being forced"; done
documented runbook-lost-quorum/with-the-chart-1
settled 3
prints "" cat anonymous
