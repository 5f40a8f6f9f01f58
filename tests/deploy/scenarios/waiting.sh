# A deleted pod guards the quorum for its grace period, and says what it waits for. Nothing keeps it for longer.
source $CHECK/scripts/control_plane.sh

# filter POD input|output MATCH: drops these packets of the pod.
filter() {
  nsenter --target "$(processes "$1" | sed -n 1p)" --net nft "add table ip cut;
    add chain ip cut $2 { type filter hook $2 priority 0; }; add rule ip cut $2 $3 drop"
}
# follow POD: keeps its log in POD.log.
follow() {
  kubectl logs "$1" --follow > "$1.log" &
  eventually test -s "$1.log"
}

helm install etcd deploy/helm --set insecure=true
settled 3
prints 300 kubectl get pod etcd-0 --output jsonpath='{.spec.terminationGracePeriodSeconds}'
say "the other pods cannot ask etcd-0, while its probes succeed"
filter etcd-0 input 'ip saddr != { 10.244.0.1, 127.0.0.1 } tcp dport 2381'
kubectl delete pod etcd-1 etcd-2 --wait=false --grace-period 3600
for name in etcd-1 etcd-2; do eventually describes $name "waiting to stop: etcd-0 is not ready"; done
refuses "etcd-2 is terminating: waiting to stop: etcd-0 is not ready" helm test etcd

say "a forced deletion ends the member"
has_ended() { ! kill -0 "$@"; }
running=$(processes etcd-1)
kubectl delete pod etcd-1 --force
eventually has_ended $running
say "so does an uninstallation"
helm uninstall etcd
eventually prints "" kubectl get pod --selector app.kubernetes.io/name=etcd --output name

say "a new installation has too few pods"
mkdir deaf
gcc -static -x c -o deaf/deaf - <<< $'#include <unistd.h>\nint main(void) { for (;;) pause(); }'
import_image example.com/deaf:1 deaf /deaf
helm install etcd deploy/helm --values - <<END
insecure: true
replicaCount: 1
terminationGracePeriodSeconds: 60
sidecars: [{name: deaf, image: "example.com/deaf:1", securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}]
END
eventually describes etcd-0 "scale up to 3"
helm upgrade etcd deploy/helm --reuse-values --set replicaCount=3
settled 3

say "a pod that reaches neither the API nor DNS ends, although its sidecar ignores SIGTERM"
follow etcd-2
filter etcd-2 output 'meta l4proto { tcp, udp } th dport { 53, 443 }'
timeout 5m kubectl delete pod etcd-2
grep "stopping: the grace period ends" etcd-2.log
settled 3
