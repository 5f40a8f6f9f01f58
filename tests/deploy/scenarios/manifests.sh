# The plain manifests, with the operator's own certificates, go through every procedure.
source $CHECK/scripts/control_plane.sh

for kustomization in deploy/kubernetes/{base,overlays/*,snapshots}; do
  kubectl apply -k $kustomization --dry-run=server --warnings-as-errors
done
names=$(printf 'DNS:etcd-%d.etcd-peers.etcd.svc,' {0..4})
issue server /CN=server "${names}DNS:etcd.etcd.svc"
issue peer /CN=peer "${names%,}"
issue client /CN=client
documented helm-chart/your-own-certificates-1
documented helm-chart/install-with-kubectl-1
settled 3

say "the kustomization's replicas are the number of members"
echo 'replicas: [{name: etcd, count: 4}]' >> my-etcd/kustomization.yaml
kubectl apply -k my-etcd
settled 4
sed --in-place 's/count: 4/count: 3/' my-etcd/kustomization.yaml
kubectl apply -k my-etcd
settled 3

check_recovery

say "a snapshot is saved on schedule"
kubectl patch cronjob etcd-snapshot-odd-days --patch '{"spec": {"schedule": "* * * * *"}}'
eventually etcdutl snapshot status "$(volume_of etcd-snapshots)/odd-days.db"
