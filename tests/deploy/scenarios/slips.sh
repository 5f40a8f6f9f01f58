# An operator's slips with the chart cost neither the quorum nor a member's data.
source $CHECK/scripts/control_plane.sh

render --set auth.enabled=true,auth.rootPassword=old
settled 3
eventually prints "Authentication Status: true" eval 'ctl auth status | sed -n 1p'

say "the host names get the cluster's domain"
render --set peers.fullyQualified=true
settled 3
[ ! -e "$(volume_of data-etcd-2)/data.removed" ]

say "without the RoleBinding, scaling down keeps the quorum"
kubectl delete rolebinding etcd
eventually prints no eval 'kubectl auth can-i get pod/etcd-0 --as system:serviceaccount:etcd:etcd || true'
kubectl scale statefulset etcd --replicas 1
eventually logs etcd-1 "apply the chart's Role"
prints 3 voters

say "it goes on with the RoleBinding, although the password has changed since the pods' start"
kubectl exec --stdin etcd-0 -- etcdctl user passwd root --interactive=false <<< new
render --set auth.rootPassword=new,replicaCount=2
eventually prints "pod/etcd-0 pod/etcd-1" eval 'kubectl get pod --selector app.kubernetes.io/name=etcd --output name | xargs'
kubectl rollout restart statefulset/etcd
render --set replicaCount=3
settled 3

say "deleting the namespace ends the pods"
kubectl delete namespace etcd --wait=false
eventually prints "" kubectl get pod --output name
