# A deleted pod guards the quorum after its tokens have expired, and says where people look what it waits for.
source $CHECK/scripts/control_plane.sh

# expire POD VOLUME: the API server refuses that token from now on, as it does an expired one. The kubelet leaves the
# volumes of a deleted pod alone.
expire() {
  local token
  for token in /var/lib/kubelet/pods/"$(uids pod "$1")"/volumes/*projected/$2/token; do echo expired > "$token"; done
}

helm install etcd deploy/helm
settled 3
say "the other pods cannot ask etcd-0, while its probes succeed"
pod=$(uids pod etcd-2)
firewall() { nsenter --target "$(processes etcd-0 | head --lines 1)" --net nft "$1"; }
cut_off() {
  firewall 'add table ip cut; add chain ip cut input { type filter hook input priority 0; };
    add rule ip cut input ip saddr != { 10.244.0.1, 127.0.0.1 } tcp dport 2381 reject with tcp reset'
}
cut_off
kubectl delete pod etcd-2 --wait=false
eventually logs etcd-2 "etcd-0 is not ready"
kubectl logs etcd-2 --follow > etcd-2.log &

say "all its tokens expire"
expire etcd-2 '*'
eventually eval 'logs etcd-2 "the token has expired" || [ "$(uids pod etcd-2)" != "$pod" ]'
prints "$pod" uids pod etcd-2
say "it stops once the others are ready, and says so"
firewall 'delete table ip cut'
settled 3
grep "stopping: the other voters" etcd-2.log

say "a pod whose first token has expired still reads the API, and reports its wait"
cut_off
kubectl delete pod etcd-1 etcd-2 --wait=false
for name in etcd-1 etcd-2; do eventually describes $name "waiting to stop: etcd-0 is not ready"; done
expire etcd-1 'kube-api-access-*'
refuses "etcd-2 is terminating: waiting to stop: etcd-0 is not ready" helm test etcd
pod=$(uids pod etcd-1)
timeout 5m kubectl delete pod etcd-1 --grace-period=1
[ "$(uids pod etcd-1)" != "$pod" ]

say "an uninstallation ends a pod whose tokens have expired"
expire etcd-2 '*'
eventually logs etcd-2 "the token has expired"
kubectl logs etcd-2 --follow > etcd-2.log &
helm uninstall etcd
eventually prints "" kubectl get pod --selector app.kubernetes.io/name=etcd --output name
grep "stopping: " etcd-2.log

say "a new installation has too few pods"
helm install etcd deploy/helm --set replicaCount=1
eventually describes etcd-0 "scale up to 3"
helm upgrade etcd deploy/helm --set replicaCount=3
settled 3
