# kubeadm sets up a control plane on this server, upgrades it, adds a node and removes it again.
source $CHECK/scripts/kubeadm_hosts.sh
start_hosts 1 2
data=/var/lib/etcd configuration=deploy/kubeadm/cluster-configuration.yaml
image=registry.example.com/etcd-rust/etcd:$(sed --quiet 's/.*imageTag: //p' $configuration)

complete_configuration $configuration
kubeadm() { on 1 kubeadm "$@"; }
documented install/with-kubeadm-1
on 1 cat /etc/kubernetes/admin.conf > kubeconfig
eventually is_ready 1 $image
kubectl create configmap saved

say "kubeadm $VERSION: upgrade"
for n in 1 2; do on $n ctr --namespace k8s.io images tag $image $image.1; done
kubectl get configmap kubeadm-config --namespace kube-system --output yaml | sed 's/imageTag: .*/&.1/' | kubectl replace --filename -
image=$image.1
kubeadm upgrade apply $VERSION --yes --certificate-renewal=false --ignore-preflight-errors $IGNORED
eventually is_ready 1 $image

say "join and reset"
join 2
eventually is_ready 2 $image
prints "m1 m2" voters
eventually kubectl_at 2 get configmap saved
ctl 2 snapshot save kubeadm.db
on 2 kubeadm reset --force
eventually prints m1 voters

# replace_data COMMAND...: the command makes the first host's data anew, while its API server and member are stopped.
replace_data() {
  eventually kubectl create configmap later
  on 1 mv $MANIFESTS/{etcd,kube-apiserver}.yaml /root
  eventually on 1 bash -c '! pidof etcd kube-apiserver'
  on 1 rm --recursive $data/member
  on 1 "$@"
  on 1 mv /root/{etcd,kube-apiserver}.yaml $MANIFESTS
  eventually kubectl_at 1 get configmap saved
  refuses "not found" kubectl get configmap later
}

say "back to the upgrade's copy of the running member"
replace_data cp --recursive "$(on 1 find /etc/kubernetes/tmp -name member)" $data

say "restore"
replace_data etcdutl snapshot restore kubeadm.db --data-dir $data --name m1 --initial-cluster m1=https://10.0.0.1:2380 \
  --initial-advertise-peer-urls https://10.0.0.1:2380 --bump-revision 1000000000 --mark-compacted
