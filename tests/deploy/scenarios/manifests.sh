# The plain manifests, with the operator's own certificates, go through every procedure.
source $CHECK/scripts/control_plane.sh

for kustomization in deploy/kubernetes/{base,overlays/*,snapshots}; do
  kubectl apply -k $kustomization --dry-run=server --warnings-as-errors
done
names=$(printf 'DNS:etcd-%d.etcd-peers.etcd.svc,' {0..4})
issue server /CN=server "${names}DNS:etcd.etcd.svc"
issue peer /CN=peer "${names%,}"
issue client /CN=client
documented kubernetes/your-own-certificates-1
documented kubernetes/installing-with-kubectl-1
documented kubernetes/after-the-first-start-1
intact 3

say "a changed template restarts nothing"
pods=$(uids pod etcd-{0..2})
echo 'commonAnnotations: {changed: "yes"}' >> my-etcd/kustomization.yaml
kubectl apply -k my-etcd
eventually prints 0 updated
intact 3
prints "$pods" uids pod etcd-{0..2}
documented kubernetes/updating-2
eventually prints 3 updated

documented kubernetes/scaling-1
echo 'replicas: [{name: etcd, count: 5}]' >> my-etcd/kustomization.yaml
kubectl apply -k my-etcd
intact 5
scale_members 3
intact 3

check_recovery

say "a snapshot is saved on schedule"
kubectl patch cronjob etcd-snapshot-odd-days --patch '{"spec": {"schedule": "* * * * *"}}'
eventually etcdutl snapshot status "nodes/volumes/$(uids pvc etcd-snapshots)/odd-days.db"
