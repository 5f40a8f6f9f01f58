# What outlasts the grace period may cost the quorum. Corrected values bring it back, with all data.
source $CHECK/scripts/control_plane.sh

render --set terminationGracePeriodSeconds=60,image.pullPolicy=Never
settled 3
members=$(ctl member list)

say "a second pod gets broken values"
render --set image.tag=typo
eventually describes etcd-2 ErrImageNeverPull
kubectl delete pod etcd-1
eventually none_is_ready
render --set image.tag=
settled 3

say "TLS between the members is turned on"
render --set tls.enabled=true,tls.clients=none,tls.peers=auto
runs_with_tls() {
  prints "true true" kubectl get pod "$1" --output jsonpath='{..env[?(@.name=="ETCD_PEER_AUTO_TLS")].value} {..containerStatuses[0].started}'
}
eventually runs_with_tls etcd-2
eventually ctl put while "it is on"
render --set tls.enabled=false
settled 3

say "all pods get that change, so the way back needs one deletion"
render --set tls.enabled=true
replace_pods etcd-{0..2}
for pod in etcd-{0..2}; do eventually runs_with_tls $pod; done
render --set tls.enabled=false
kubectl delete pod etcd-1 --grace-period=1
settled 3

say "scaling down is blocked"
kubectl delete rolebinding etcd
eventually prints no eval 'kubectl auth can-i get pod/etcd-0 --as system:serviceaccount:etcd:etcd || true'
scale 1
eventually have_ended '*' etcd-1 etcd-2
eventually none_is_ready
render
settled 3
prints "$members" ctl member list
