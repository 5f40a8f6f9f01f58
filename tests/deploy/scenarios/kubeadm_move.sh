# kubeadm sets up three control plane nodes on etcd. They move to this server, and back.
source $CHECK/scripts/kubeadm_hosts.sh
etcd_image=registry.k8s.io/etcd:3.7.5-0
# Steps 1 to 3 are those of the migration, and steps 4 to 6 those of the rollback.
STEPS=(none migrate/with-kubeadm-{2,3,4} roll-back/with-kubeadm-{1,2,3})
our_image=$(grep --only-matching 'etcd-rust:[^ ]*' $CHECK/blocks/${STEPS[1]})

# paste_on HOSTS STEP...: as in a terminal, a failed command does not keep the next from running.
paste_on() {
  local n pids=() blocks=()
  for n in "${@:2}"; do blocks+=(${STEPS[n]}); done
  say "on $1: ${blocks[*]}"
  printf '%s\n' "${blocks[@]}" >> $CHECK/covered
  for n in $1; do
    on $n timeout 10m bash -c "$(cat "${blocks[@]/#/$CHECK/blocks/}"); true" &
    pids+=($!)
  done
  for n in "${pids[@]}"; do wait $n; done
}
manifests() { for n in 1 2 3; do on $n cat $MANIFESTS/{etcd,kube-apiserver}.yaml; done; }
processes() { for n in 1 2 3; do on $n pidof etcd kube-apiserver; done; }
is_ours() { on $1 test -d /var/lib/etcd/member/state; }

# serves IMAGE: all nodes run it, have the objects of the earlier calls unchanged, and see a new one.
objects() { kubectl_at $1 get configmap --selector kept --output json | jq --compact-output .items; }
kept=[] count=0
serves() {
  local n
  for n in 1 2 3; do
    eventually is_ready $n $1
    eventually prints "$kept" objects $n
  done
  prints "$members" ctl 1 member list
  count=$((count + 1))
  printf '%s\n' "apiVersion: v1" "kind: ConfigMap" "metadata: {name: c$count, labels: {kept: a}}" "data: {image: '$1'}" > object.yaml
  eventually kubectl apply --filename object.yaml
  kept=$(objects 1)
  prints $count jq length <<< "$kept"
  for n in 2 3; do eventually prints "$kept" objects $n; done
}

start_hosts 1 2 3
cat > kubeadm.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd: {local: {imageTag: ${etcd_image#*:}, extraArgs: [{name: max-txn-ops, value: "256"}]}}
END
complete_configuration kubeadm.yaml
say "kubeadm $VERSION: init and join, on etcd"
on 1 kubeadm init --config kubeadm.yaml
on 1 cat /etc/kubernetes/admin.conf > kubeconfig
join 2
join 3
# The CIS benchmark wants this owner, and the container then needs root's capabilities.
on 2 chown --recursive 999:999 /var/lib/etcd
members=$(ctl 1 member list) original=$(manifests)
serves $etcd_image

say "nothing stops if the check fails, or on the way back before a move"
running=$(processes)
paste_on 1 1
on 1 sed --in-place 's/--max-txn-ops=256/--experimental-initial-corrupt-check=true/' /root/etcd.yaml.new
paste_on 1 1 2 3 4 5 6
prints "$original" manifests
prints "$running" processes
on 1 rm /root/etcd.yaml.new

say "the move, in which each step is followed by those so far"
paste_on "1 2 3" 1 1
paste_on "1 2 3" 2 1 2
paste_on "1 2 3" 3 1 2 3
serves $our_image
for n in 1 2 3; do is_ours $n; done
prints "${original//$etcd_image/$our_image}" manifests
running=$(processes)
paste_on "1 2 3" 1 2 3
prints "${original//$etcd_image/$our_image}" manifests
prints "$running" processes

say "the way back"
paste_on "1 2 3" 4 4
paste_on "1 2 3" 5 4 5
paste_on "1 2 3" 6 4 5 6
serves $etcd_image
prints "$original" manifests

say "all steps of the move at once, on one node after the other"
for n in 1 2; do
  paste_on $n 1 2 3
  eventually on $n bash -c 'grep --quiet "a running etcd answers" /var/log/pods/*_etcd-*/etcd/*.log'
  refuses "" is_ours $n
done
paste_on 3 1 2 3
serves $our_image
