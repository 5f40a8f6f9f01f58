# Hosts for kubeadm. Each has its own namespaces, containerd and kubelet, and the images that kubeadm would pull.
source $CHECK/scripts/node/mount_cgroups.sh
VERSION=$(kubeadm version --output short)
MANIFESTS=/etc/kubernetes/manifests
export KUBECONFIG=$PWD/kubeconfig PATH=$PWD/bin:$PATH
install -D $CHECK/scripts/node/kubelet_service.sh bin/systemctl

ip link add hosts address 02:00:00:00:00:01 type bridge
ip address add 10.0.0.254/24 dev hosts
ip link set hosts up

# lay_out ROOT PROGRAM...: with their libraries. For some, ldd does not name the loader that they need.
lay_out() {
  mkdir --parents $1/usr/local/bin
  ln "${@:2}" $1/usr/local/bin
  { ldd /bin/true "${@:2}" || true; } | awk '/\(0x/ && $(NF - 1) ~ /^\// { print $(NF - 1) }' | sort --unique |
    xargs --no-run-if-empty cp --parents --target-directory $1
}
lay_out images/kubernetes $CHECK/bin/kube-{apiserver,controller-manager,scheduler}
lay_out images/etcd $CHECK/bin/go-etcd
mv images/etcd/usr/local/bin/{go-,}etcd

# start_hosts N...: host N is called mN, and has the address 10.0.0.N.
start_hosts() {
  local n hosts=()
  for n; do
    mkdir m$n
    echo "10.0.0.$n m$n" >> /etc/hosts
    ip netns add m$n
    ip link add m$n master hosts up type veth peer eth0 netns m$n
    ip -n m$n address add 10.0.0.$n/24 dev eth0
    for device in lo eth0; do ip -n m$n link set $device up; done
    ip -n m$n route add default via 10.0.0.254
    NODE_NAME=m$n nsenter --net=/run/netns/m$n bash $CHECK/scripts/node/cgroups.sh \
      unshare --mount --uts --ipc --pid --kill-child bash -euo pipefail -c \
      "$(declare -p CHECK VERSION COMMANDS_LOG; declare -f say diagnose fail eventually boot); boot" &> m$n/boot.log &
    hosts[n]=$!
  done
  for n; do eventually has_booted $n ${hosts[n]}; done
}
has_booted() { kill -0 $2 || fail "m$1 did not start"; test -e m$1/pid; }

# The first process of a host.
boot() {
  local pid home=$PWD/$NODE_NAME directory name
  read -r pid _ < /proc/self/stat
  mount --types proc proc /proc
  cd $CHECK
  for directory in /run /root /var/lib /etc/kubernetes; do mount --types tmpfs --options mode=755 tmpfs $directory; done
  mkdir $CHECK
  mount --no-canonicalize --bind . $CHECK
  cd $home
  source $CHECK/scripts/node/runtime.sh
  import_image registry.k8s.io/etcd:3.7.5-0 ../images/etcd
  import_image registry.k8s.io/kube-apiserver:$VERSION ../images/kubernetes
  for name in controller-manager scheduler; do ctr images tag registry.k8s.io/kube-{apiserver,$name}:$VERSION; done
  ctr images tag example.com/pause:1 "$(kubeadm config images list --kubernetes-version $VERSION | grep /pause:)"
  name_image registry.example.com/etcd-rust/etcd
  echo $pid > pid.new
  mv pid.new pid
  systemctl supervise &> kubelet.log
}

# on N COMMAND...: in the scenario's directory.
on() { nsenter --target "$(< m$1/pid)" --mount --net --uts --ipc --pid env --chdir "$PWD" --unset KUBECONFIG "${@:2}"; }
# file_of N PATH
file_of() { echo "/proc/$(< m$1/pid)/root$2"; }
# ctl N ARGUMENT...: etcdctl, as that host's API server.
ctl() {
  local pki=/etc/kubernetes/pki
  on $1 etcdctl --endpoints https://127.0.0.1:2379 --cacert $pki/etcd/ca.crt --{cert=$pki/apiserver-etcd-client.crt,key=$pki/apiserver-etcd-client.key} "${@:2}"
}
# kubectl_at N ARGUMENT...: through that host's API server.
kubectl_at() { kubectl --server https://10.0.0.$1:6443 --request-timeout 10s "${@:2}"; }

# is_ready N IMAGE: the kubelet reports that etcd's container runs that image, and passes its probes.
is_ready() {
  prints "$2 true" kubectl_at $1 get pod etcd-m$1 --namespace kube-system \
    --output jsonpath='{.spec.containers[0].image} {.status.containerStatuses[0].ready}'
}
voters() { ctl 1 member list --write-out json | jq --raw-output '.members | map(select(.isLearner | not).name) | sort | join(" ")'; }

# kubeadm's checks of the real machine's kernel, size and speed, and of an add-on that is left out.
IGNORED=SystemVerification,NumCPU,Mem,CreateJob,CoreDNSUnsupportedPlugins,CoreDNSMigration

# complete_configuration FILE: adds what these hosts need to a ClusterConfiguration. With a version, kubeadm looks none up.
complete_configuration() {
  cat >> "$1" <<END
kubernetesVersion: $VERSION
controlPlaneEndpoint: 10.0.0.1:6443
dns: {disabled: true}
proxy: {disabled: true}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {ignorePreflightErrors: [$IGNORED]}
---
$(grep --invert-match --extended-regexp '^(auth|clusterDNS)' $CHECK/scripts/node/kubelet.yaml)
END
}

# join N: makes that host a further control plane node.
join() {
  on $1 mkdir --parents /etc/kubernetes/pki/etcd
  on 1 bash -c 'tar --create /etc/kubernetes/pki/{{,front-proxy-,etcd/}ca.{crt,key},sa.{key,pub}}' | on $1 tar --extract --directory /
  on $1 $(on 1 kubeadm token create --print-join-command) --control-plane --ignore-preflight-errors $IGNORED
}

diagnose() { tail --lines 5 m*/{boot,kubelet}.log m*/log/pods/*_etcd-*/etcd/*.log; }
