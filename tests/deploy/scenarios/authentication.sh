# With auth.enabled, no anonymous call succeeds in a cluster that the pods have founded, or that was restored.
source $CHECK/scripts/control_plane.sh

try_anonymously &
intruder=$!
helm install etcd deploy/helm --set replicaCount=1,persistence.enabled=false,auth.enabled=true,auth.rootPassword=secret \
  --set insecure=true,tls.enabled=true,tls.clients=none,tls.peers=auto
settled 1
say "a cluster without volumes is founded anew"
kubectl delete pod etcd-0
keys=()
settled 1
refuses "user name is empty" etcdctl --endpoints "$(kubectl get pod etcd-0 --output jsonpath='{.status.podIP}'):2379" get key
prints "" cat anonymous
kill $intruder
helm test etcd
say "helm test fails while authentication is off"
ctl auth disable
refuses "authentication is off" helm test etcd
helm uninstall etcd
eventually prints "" kubectl get pod --selector app.kubernetes.io/name=etcd --output name

say "authentication is turned on while the cluster shrinks"
keys=()
render --set snapshots.enabled=true
settled 3
documented helm-chart/snapshot-jobs-1
# The job comes first, so the pods cannot remove anybody without the password.
helm template etcd deploy/helm --namespace etcd --set insecure=true,auth.enabled=true,auth.rootPassword=secret --show-only templates/auth.yaml |
  kubectl apply --filename -
eventually eval '! ctl get key'
render --set auth.enabled=true,auth.rootPassword=secret,replicaCount=1
settled 1

say "a snapshot without authentication is restored only on request"
try_anonymously &
refuses --old-users restore_snapshot hourly.db
restore_snapshot hourly.db --old-users
keys=("${keys[0]}")
settled 1
refuses "user name is empty" etcdctl --endpoints "$(kubectl get pod etcd-0 --output jsonpath='{.status.podIP}'):2379" get key
prints "" cat anonymous
