# An installation of the last release's chart is upgraded, and loses all volumes. Neither that nor a new installation costs its snapshot.
# shellcheck shell=bash source=/dev/null
source "$CHECK/scripts/control_plane.sh"
mkdir released
tar --extract --file "$CHECK/released.tar" --directory released

mark() { lookup '{.data.POD_HAS_SERVED}' configmap etcd-served; }
save_snapshot() { kubectl create job snapshot --from cronjob/etcd-snapshot-hourly --dry-run=client --output yaml | run_job snapshot; }
# lose_all POD...: afterwards the first pod waits.
lose_all() {
  eventually prints true mark
  lose_data "$@"
  eventually logs etcd-0 "this installation has had a cluster"
}

say "pods that may not write the mark serve"
sed --in-place 's/verbs: \[patch\]/verbs: [get]/' released/deploy/helm/templates/serviceaccount.yaml
helm install etcd released/deploy/helm --set "image.tag=$IMAGE_TAG,insecure=true,snapshots.enabled=true"
suspend_snapshots true
settled 3
eventually describes etcd-0 "cannot mark the ConfigMap etcd-served"

say "an open cluster must be chosen, and the refusal changes nothing"
manifest=$(helm get manifest etcd)
refuses "set insecure=true" helm upgrade etcd deploy/helm --reuse-values --set insecure=false
prints "$manifest" helm get manifest etcd
documented helm-chart/an-open-cluster-1
settled 3
hold_lease
save_snapshot
say "another upgrade keeps the mark"
eventually prints true mark
helm upgrade etcd deploy/helm --reuse-values --set snapshots.schedules.odd-days=
prints true mark

say "all volumes are lost, and the pods wait for a restore"
lose_all etcd-{0..2}
eventually none_is_ready
documented restore/with-helm-2
suspend_snapshots true
intact 3
clients_learn
say "no pod knew the earlier revisions, so the time decides"
used=$(revision)
((used > 10 ** 12 && used < 10 ** 14))
save_snapshot

say "a new installation without volumes founds a cluster, whose job keeps the last snapshot"
documented uninstall/with-helm-1
eventually prints "" kubectl get statefulset,pod --selector app.kubernetes.io/name=etcd --output name
documented uninstall/with-helm-2
prints "" kubectl get configmap etcd-served --ignore-not-found
helm install etcd deploy/helm --set insecure=true,snapshots.enabled=true,replicaCount=1
suspend_snapshots true
kept=("${keys[@]}")
keys=()
settled 1
save_snapshot
save_snapshot
restore_snapshot set_aside.db
keys=("${kept[@]}")
settled 1
# The clock adds this in a second.
(($(revision) > used + 10 ** 5))

say "an empty cluster is founded on request"
lose_all etcd-0
documented helm-chart/when-all-volumes-are-lost-1
keys=()
settled 1
eventually prints true mark
