# Prepares this machine for a kubelet: containerd with this server's image, and a network for pods without a route out.
source $CHECK/scripts/node/mount_cgroups.sh

hostname "${NODE_NAME:-node}"
# The logs of the containers stay with those of the scenario.
mkdir log
mount --bind log /var/log
mount --make-rshared /
# The kubelet would set these for the whole machine. It finds files with the values that it wants instead.
for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
  kernel/keys/{root_maxkeys=1000000,root_maxbytes=25000000}; do
  file=$(mktemp --tmpdir=/run)
  echo ${setting#*=} > $file
  mount --bind $file /proc/sys/${setting%=*}
done

ip link add pods address 02:00:00:00:00:01 type bridge
ip address add 10.244.0.1/16 dev pods
ip link set pods up
echo 1 > /proc/sys/net/ipv4/ip_forward
ip route add 10.96.0.0/24 dev pods

# import_image NAME ROOT [COMMAND]: makes an image of the files in the directory ROOT. NAME has a tag.
import_image() {
  local work=$(mktemp --directory --tmpdir=/run)
  tar --create --directory "$2" --file $work/layer.tar .
  jq --null-input --arg layer "sha256:$(sha256sum $work/layer.tar | cut --characters -64)" \
    --arg architecture "$(dpkg --print-architecture)" '{$architecture, os: "linux", rootfs: {type: "layers", diff_ids: [$layer]},
      config: {Env: ["PATH=/usr/local/bin:/usr/bin:/bin"], Cmd: $ARGS.positional}}' --args "${@:3}" > $work/config.json
  jq --null-input --arg name "$1" '[{Config: "config.json", RepoTags: [$name], Layers: ["layer.tar"]}]' > $work/manifest.json
  tar --create --directory $work manifest.json config.json layer.tar | ctr images import -
  rm --recursive $work
}

# name_image REPOSITORY: this server's image is also in that repository, with the chart's tag.
name_image() { ctr images tag docker.io/library/etcd-rust:$IMAGE_TAG "$1:$IMAGE_TAG"; }

export CONTAINERD_NAMESPACE=k8s.io
IMAGE_TAG=$(tar --extract --to-stdout --file $CHECK/image.tar index.json | jq --raw-output '.manifests[0].annotations[]')
containerd --config $CHECK/scripts/node/containerd.toml &> containerd.log &
mkdir /run/pause
gcc -static -x c -o /run/pause/pause - <<END
#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGCHLD, SIG_IGN); signal(SIGTERM, _exit); for (;;) pause(); }
END
eventually ctr version
import_image example.com/pause:1 /run/pause /pause
ctr images import --base-name docker.io/library/etcd-rust $CHECK/image.tar
name_image registry.example.com/etcd-rust
