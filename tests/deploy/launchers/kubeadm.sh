# kubeadm's phases for etcd on two nodes, with a real kube-apiserver. This script acts as the kubelet.
new_hosts kubeadm
data=/var/lib/etcd manifests=/etc/kubernetes/manifests pki=/etc/kubernetes/pki
mkdir --parents /var/lib/kubelet
cat > /var/lib/kubelet/instance-config.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/absent.sock
END
for n in 1 2; do
  mkdir --parents $(root $n){$data,/etc/kubernetes}
  ip -n m$n route add default via 10.0.0.254
done
export KUBECONFIG=$(root 1)/etc/kubernetes/super-admin.conf
export ETCDCTL_CACERT=$(root 1)$pki/etcd/ca.crt
export ETCDCTL_CERT=$(root 1)$pki/apiserver-etcd-client.crt ETCDCTL_KEY=$(root 1)$pki/apiserver-etcd-client.key

# exec_on N COMMAND...
exec_on() {
  exec ip netns exec m$1 env --unset KUBECONFIG sh -ec \
    'for path in /etc/kubernetes /var/lib/etcd; do mount --bind $0$path $path; done; exec "$@"' $(root $1) "${@:2}"
}
init() { (exec_on 1 kubeadm init phase "$@" --config kubeadm.yaml); }
join() { (exec_on 2 kubeadm join phase "$@" --config join.yaml); }

# manifest N COMPONENT FILTER
manifest() {
  kubectl label --local --filename $(root $1)$manifests/$2.yaml a=b --output json | jq --raw-output "$3"
}

# static_pod N: runs etcd's manifest.
static_pod() { launch $1 0:0 $(manifest $1 etcd '.spec.containers[0].command[]'); }
passes_probes() {
  local url urls
  urls=$(manifest $1 etcd '.spec.containers[0] | .ports[0].containerPort as $port |
    (.startupProbe, .livenessProbe, .readinessProbe).httpGet | "http://\(.host):\($port)\(.path)"')
  for url in $urls; do soon answers $1 $url; done
}

# mirror N COMPONENT: kubeadm finds the members by these pods, and sees a restart by their hash.
mirror() {
  local hash=$(md5sum < $(root $1)$manifests/$2.yaml | cut --characters -32)
  manifest $1 $2 ".metadata.name += \"-m$1\" | .spec.nodeName = \"m$1\" |
    .metadata.annotations += {\"kubernetes.io/config.mirror\": \"\", \"kubernetes.io/config.hash\": \"$hash\"}" |
    kubectl apply --filename - &&
    kubectl patch pod $2-m$1 --namespace kube-system --subresource status --patch '{"status": {"phase": "Running"}}'
}

start_api_server() {
  exec_on 1 $(manifest 1 kube-apiserver '.spec.containers[0].command[]') &>> kube-apiserver.log &
  api_server=$!
  soon kubectl get --raw /readyz
}
# It has nothing to save, and would take a minute to give up its watches.
kill_api_server() { kill -KILL $api_server; wait $api_server || true; }

cp deploy/kubeadm/cluster-configuration.yaml kubeadm.yaml
cat >> kubeadm.yaml <<END
kubernetesVersion: $(kubeadm version --output short)
controlPlaneEndpoint: 10.0.0.1:6443
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
nodeRegistration: {name: m1, criSocket: "unix:///run/absent.sock"}
END
for phase in "certs all" "kubeconfig all" "etcd local" "control-plane all"; do init $phase; done
static_pod 1
passes_probes 1
start_api_server
kubectl create --filename - <<< '{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "m1"}}'
init upload-config all
init bootstrap-token
for component in etcd kube-{apiserver,controller-manager,scheduler}; do soon mirror 1 $component; done
kubectl create configmap saved

say "kubeadm: upgrade"
sed --in-place 's/imageTag: .*/&.1/' kubeadm.yaml
init upload-config kubeadm
exec_on 1 kubeadm upgrade node phase control-plane --certificate-renewal=false &
upgrading=$!
has_new_image() {
  grep "image: .*/etcd-rust/etcd:$(sed -n 's/.*imageTag: //p' kubeadm.yaml)$" $(root 1)$manifests/etcd.yaml
}
soon has_new_image
stop 1
static_pod 1
passes_probes 1
soon mirror 1 etcd
wait $upgrading

say "kubeadm: back to the upgrade's copy of the running member"
kill_api_server
stop 1
rm --recursive $(root 1)$data/member
# Its depth depends on kubeadm's version.
cp --recursive "$(find $(root 1)/etc/kubernetes/tmp/kubeadm-backup-etcd-* -name member)" $(root 1)$data
static_pod 1
passes_probes 1
start_api_server
kubectl get configmap saved

say "kubeadm: join"
(cd $(root 1) && cp --parents .$pki/{{,front-proxy-,etcd/}ca.{crt,key},sa.{key,pub}} etc/kubernetes/admin.conf $(root 2))
cat > join.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: JoinConfiguration
discovery: {file: {kubeConfigPath: /etc/kubernetes/admin.conf}}
controlPlane: {localAPIEndpoint: {advertiseAddress: 10.0.0.2}}
nodeRegistration: {name: m2, criSocket: "unix:///run/absent.sock"}
END
join control-plane-prepare certs
join etcd-join &
joining=$!
soon test -s $(root 2)$manifests/etcd.yaml
static_pod 2
wait $joining
passes_probes 2
prints "m1 m2" voters
soon mirror 2 etcd
ctl 2 snapshot save kubeadm.db
kubectl create configmap later

say "kubeadm: restore"
kill_api_server
stop 1 2
rm --recursive $(root 1)$data/member
restore_alone etcdutl kubeadm.db $(root 1)$data m1 https://10.0.0.1:2380 --bump-revision 1000000000 --mark-compacted
static_pod 1
passes_probes 1
start_api_server
kubectl get configmap saved
refuses "not found" kubectl get configmap later
kill_api_server
stop 1
