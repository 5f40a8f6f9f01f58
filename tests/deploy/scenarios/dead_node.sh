# A cluster with a read replica loses its quorum with a node. It is forced without a loss, and then restored.
source $CHECK/scripts/control_plane.sh

render --set replicaCount=2,readReplicas=1,snapshots.enabled=true
suspend_snapshots true
settled 2 1
documented helm-chart/snapshot-jobs-1
ctl put later "than the snapshot"
on_replica() { VIA=etcd-replica-0 ctl get "$1" --print-value-only; }
eventually prints "than the snapshot" on_replica later
claims=$(uids pvc) replica=$(volume_of data-etcd-replica-0)

say "a wrong name blocks no later procedure"
refuses "not found" empty_member etcd-5
prints "" recorded '{.data}'

say "a voter's pod is on a node without a kubelet"
kubectl create --filename - <<< '{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "dead"}}'
kubectl cordon node dead
kill -STOP $(processes etcd-1)
kubectl delete pod etcd-1 --grace-period=1
eventually kubectl get pod etcd-1
kubectl create --filename - <<< '{"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "etcd-1"}, "target": {"name": "dead"}}'
kubectl uncordon node
eventually none_is_ready
refuses "etcd-1 cannot be compared" force_new_cluster etcd-0

say "once Kubernetes has lost that node, the recovery only waits for its deletion"
kubectl patch node dead --subresource status --patch 'status: {conditions: [{type: Ready, status: Unknown}]}'
force_new_cluster etcd-0 &> forcing.log &
forcing=$!
eventually grep "etcd-1 on dead; if a node is dead" forcing.log
[ -d "$replica/data/member" ]
kubectl delete node dead
wait $forcing
cat forcing.log
settled 2 1
prints "than the snapshot" on_replica later
prints "${keys[-1]}" on_replica "key/${keys[-1]}"
[ -d "$replica/replaced-1/member" ]
[ -d "$(volume_of data-etcd-1)/replaced-1/member" ]

say "the replica follows a restore"
restore_snapshot hourly.db
keys=("${keys[0]}")
settled 1 1
prints "" on_replica later
[ -d "$replica/replaced-2/member" ]

say "it is emptied beside a lone voter"
empty_member etcd-replica-0
settled 1 1
[ -d "$replica/replaced-3/member" ]
prints "$claims" uids pvc
