# An installation of chart 0.1 is updated in place. The shell functions of that release work before and after.
source $CHECK/scripts/control_plane.sh
mkdir released
tar --extract --file $CHECK/released.tar --directory released
source released/deploy/kubernetes/procedures.sh

helm install etcd released/deploy/helm --set "image.tag=$IMAGE_TAG"
retry all_serve && record_members
kubectl wait --for jsonpath={.status.readyReplicas}=3 statefulset/etcd --timeout 5m
intact 3
members=$(ctl member list)
refuses "scale down afterwards" helm upgrade etcd deploy/helm --reuse-values --set replicaCount=1
helm upgrade etcd deploy/helm --reuse-values --set insecure=true,terminationGracePeriodSeconds=90
settled 3
prints "$members" ctl member list
helm test etcd

say restart_members
restart_members
for count in 4 2 1 3; do
  say "scale_members $count"
  scale_members $count
  settled $count
done
say sync_read_replicas
for count in 1 0; do
  helm upgrade etcd deploy/helm --reuse-values --set readReplicas=$count
  sync_read_replicas
  settled 3 $count
done

say "that release's recovery from a lost quorum"
VIA=etcd-2
stop_members
kubectl delete pvc data-etcd-0 data-etcd-1
set_members "$VIA=$(peer_url $VIA)" ETCD_FORCE_NEW_CLUSTER=true
scale 3
retry record_members
add_member etcd-0
add_member etcd-1
settled 3

say "today's file has these functions too, and they keep the claims"
source deploy/kubernetes/procedures.sh
claims=$(uids pvc)
for count in 2 3; do scale_members $count; done
settled 3
prints "$claims" uids pvc

say "the way back"
helm rollback etcd 1
record_members && restart_members
settled 3
