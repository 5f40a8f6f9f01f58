# Corrected values reach the broken pods without a shell, and broken values take no quorum.
source $CHECK/scripts/control_plane.sh

say "the installation names a wrong image"
render --set image.tag=typo,image.pullPolicy=Never
eventually prints "$(echo ErrImageNeverPull{,,})" kubectl get pod --output jsonpath='{..state.waiting.reason}'
render --set image.tag=
settled 3

say "all pods crash on their memory limit, and it is raised"
render --set resources.requests.memory=4Mi,resources.limits.memory=8Mi
eventually prints 8Mi kubectl get pod etcd-2 --output jsonpath='{.spec..limits.memory}'
kubectl delete pod etcd-0 etcd-1 --grace-period=1
have_crashed() { kubectl get pod etcd-{0..2} --output json | jq --exit-status 'all(.items[]; .status.containerStatuses[0].restartCount > 1)'; }
eventually have_crashed
render --set resources.limits.memory=1Gi
settled 3

say "an update that mends a broken pod does not wait for it"
render --set-json 'extraEnvVars=[{"name":"ETCD_MAX_TXN_OPS","value":"many"}]'
eventually logs etcd-2 ETCD_MAX_TXN_OPS
pods=$(uids pod etcd-1)
kubectl delete pod etcd-0 --grace-period=1
eventually logs etcd-0 ETCD_MAX_TXN_OPS
say "the last member is left alone while the values are broken"
eventually describes etcd-1 "force_new_cluster POD"
prints "$pods" uids pod etcd-1
render --set-json 'extraEnvVars=[]'
settled 3

say "the only voter is broken, and the other pods have the data of removed members"
render --set replicaCount=1
settled 1
render --set-json 'extraEnvVars=[{"name":"ETCD_MAX_TXN_OPS","value":"many"}]'
eventually logs etcd-0 ETCD_MAX_TXN_OPS
render --set replicaCount=3
eventually logs etcd-2 ETCD_MAX_TXN_OPS
render --set-json 'extraEnvVars=[]'
settled 3
