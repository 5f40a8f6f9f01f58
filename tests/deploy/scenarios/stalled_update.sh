# An update stalls on a wrong peer certificate. Neither a crash nor a recovery then costs the good members' data.
source $CHECK/scripts/control_plane.sh

issue good /CN=peer "$(echo DNS:etcd-{0..2}.etcd-peers.etcd.svc | tr ' ' ,)"
issue bad /CN=peer DNS:example.com
for secret in good bad; do kubectl create secret generic $secret --from-file $secret; done
runs_with() { prints "$2 true" kubectl get pod "$1" --output jsonpath='{..secretName} {..containerStatuses[0].started}'; }
render --set tls.enabled=true,tls.clients=none,tls.peerSecret=good
settled 3

say "an interrupted recovery does not force a cluster that has healed"
set_members "etcd-2=$(peer_url etcd-2)" ETCD_FORCE_NEW_CLUSTER=true POD_UNFINISHED_RECOVERY=etcd-2.interrupted
refuses "another voter serves" force_new_cluster etcd-2
kubectl delete pod etcd-2
eventually logs etcd-2 "skipping the recovery"
settled 3
call_off_recovery
prints "" recorded '{.data.POD_UNFINISHED_RECOVERY}{.data.ETCD_FORCE_NEW_CLUSTER}'

say "a request to empty a member stays until its pod has read it"
record_members POD_EMPTY=etcd-2.interrupted
record_members
refuses "empty_member etcd-2 has not finished" empty_member etcd-1
kubectl delete configmap etcd-members

say "an earlier image, which lacks a flag, is refused"
with_earlier_image() {
  kubectl() { command kubectl "${@/--compare/--unknown}"; }
  "$@"
}
refuses "older than the chart" with_earlier_image empty_member etcd-2

render --set tls.peerSecret=bad
eventually runs_with etcd-2 bad

say "a good member keeps crashing, and the broken pod leaves it alone"
pods=$(uids pod etcd-0 etcd-1)
keep_crashing etcd-1
prints "$pods" uids pod etcd-0 etcd-1
eventually ctl put newest write

say "the quorum is lost, and the pod that is behind is not forced"
kubectl delete pod etcd-1 --grace-period=1
eventually runs_with etcd-1 bad
eventually none_is_ready
claims=$(uids pvc)
WAIT_SECONDS=120 refuses "has more writes than etcd-2" force_new_cluster etcd-2
check_pods --force etcd-0
advice=$(kubectl exec etcd-2 -- etcdctl doctor --metrics-urls http://:2381 || true)
[[ $advice = *force_new_cluster* && $advice != *systemctl* && $advice != *"has the most"* ]]

say "nor is it by an earlier order, although the member that runs without a leader refuses its certificate"
set_members "etcd-2=$(peer_url etcd-2)" ETCD_FORCE_NEW_CLUSTER=true POD_UNFINISHED_RECOVERY=etcd-2.stale
WAIT_SECONDS=120 refuses "has more writes than etcd-2" force_new_cluster etcd-2
kubectl delete pod etcd-2 --grace-period=1
eventually logs etcd-2 "another member still runs"
kubectl delete configmap etcd-members
eventually metrics etcd-2 > /dev/null

say "nor is any, while a volume is full"
with_full_volumes() {
  curl() { command curl "$@" | sed 's/^etcd_member_disk_free_bytes .*/etcd_member_disk_free_bytes 1/'; }
  "$@"
}
refuses "no room for twice the data in etcd-0 etcd-1 etcd-2:" with_full_volumes force_new_cluster etcd-2 --accept-loss
prints "" recorded '{.data}'

say "a pod that does not end, as on a dead node, is named"
kubectl patch pod etcd-1 --patch 'metadata: {finalizers: [example.com/dead-node]}'
WAIT_SECONDS=5 refuses "etcd-1 on node; if a node is dead" force_new_cluster etcd-2 --accept-loss
eventually prints "" processes etcd-1
late=$(volume_of data-etcd-1)
mv "$late" "$late.away"
render --set tls.peerSecret=good
kubectl patch pod etcd-1 --patch 'metadata: {finalizers: null}'

say "the recovery goes on without that pod's volume, which returns late"
eventually kubectl get pod etcd-2
force_new_cluster etcd-2 --accept-loss &> forcing.log &
forcing=$!
eventually grep "delete the claim data-etcd-1" forcing.log
mv "$late.away" "$late"
wait $forcing
settled 3
prints "" ctl get newest
prints "$claims" uids pvc

say "a later recovery overwrites nothing, and the lost write is taken from the earlier data"
empty_member etcd-1
[ -d "$late/replaced-2/member" ]
prints "" recorded '{.data.POD_EMPTY}'
settled 3
kubectl exec etcd-1 -- etcdutl salvage /var/lib/etcd/replaced-1 --to /var/lib/etcd/old.db
VIA=etcd-1 ctl undo newest --from-snapshot /var/lib/etcd/old.db --force --yes
prints write ctl get newest --print-value-only

say "a restart sets nothing aside"
kubectl delete pod etcd-1
settled 3
[ ! -e "$late/replaced-3" ]
