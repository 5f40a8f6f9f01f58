# A cluster with the defaults of Bitnami's chart moves to this project's chart and back, through slips and interruptions.
source $CHECK/scripts/control_plane.sh
source $CHECK/scripts/bitnami/common.sh
cp page-values.yaml my-values.yaml
move() { move_from_bitnami etcd deploy/helm --values my-values.yaml "$@"; }
move_back() { move_to_bitnami etcd $BITNAMI_CHART --values etcd-bitnami.yaml "$@"; }

install_bitnami 3 --set persistentVolumeClaimRetentionPolicy.enabled=true,persistentVolumeClaimRetentionPolicy.whenDeleted=Delete
serves_all etcd
ids=$(members)

say "slips are refused while etcd serves"
refuses "not of this chart" helm upgrade etcd deploy/helm --values my-values.yaml
refuses "claims would be deleted" move
helm upgrade etcd $BITNAMI_CHART --reuse-values --set persistentVolumeClaimRetentionPolicy.whenDeleted=Retain
eventually can_stop_bitnami
retry all_ready
kubectl rollout status statefulset/etcd
pods=$(uids pod etcd-{0..2})
refuses "> ETCD_INITIAL_ADVERTISE_PEER_URLS http://POD.etcd-peers." move --set peers.serviceSuffix=peers
refuses "> ETCD_INITIAL_ADVERTISE_PEER_URLS http://POD.etcd-headless.etcd.svc:" move --set peers.fullyQualified=false
refuses "> runAsUser 65532" move --set podSecurityContext.runAsUser=65532
refuses "< claims data" move --set persistence.enabled=false
refuses "< ETCD_AUTH_TOKEN jwt" move --set-json 'extraEnvVars=[]'
refuses "set replicaCount to 3" move --set replicaCount=1
refuses "but STATEFULSET is etcd" move --set fullnameOverride=other
refuses "belongs to the release etcd" move_from_bitnami other deploy/helm --values my-values.yaml --set fullnameOverride=etcd
refuses "FAIL  tokens" move --set-json 'extraVolumeMounts=[]'
kubectl create secret generic wrong --from-literal etcd-root-password=wrong
refuses "authentication failed" move --set auth.existingSecret=wrong
refuses "user name is empty" move --set auth.enabled=false
prints "$pods" uids pod etcd-{0..2}
serves_all etcd

say "etcd starts again after a move that has only stopped it"
interrupted_move() (
  helm() { [[ $1 != upgrade || $* = *--dry-run* ]] || { echo interrupted; exit 1; }; command helm "$@"; }
  move
)
refuses interrupted interrupted_move
prints "" kubectl get statefulset,pod --output name
go-etcdutl snapshot restore etcd-2*.db --data-dir restored
documented roll-back/with-helm-2
serves_all etcd

say "an interrupted move goes on"
refuses interrupted interrupted_move
documented migrate/with-helm-1
serves_all ours
prints "$ids" members
pods=$(uids pod etcd-{0..2})
documented migrate/with-helm-1
prints "$pods" uids pod etcd-{0..2}
helm test etcd
say "the NetworkPolicy admits every client, and only the members to the peer port"
# sources PORT: this node does not enforce the policy, so this prints whom its rules admit.
sources() {
  kubectl get networkpolicy etcd --output json | jq --compact-output --arg port "$1" \
    '.spec | .podSelector as $members | [.ingress[] | select(any(.ports[]; .port == $port)) | .from // ["anybody"] | .[] |
      if . == {podSelector: $members} then "members" else . end]'
}
prints '["members"]' sources peer
prints '["members","anybody"]' sources client

say "a new member joins"
helm upgrade etcd deploy/helm --reuse-values --set replicaCount=4
eventually is_settled 4 0
serves_all ours
ids=$(members)

say "slips on the way back are refused while the members serve"
refuses "> ETCD_INITIAL_ADVERTISE_PEER_URLS https" move_back --set auth.peer.secureTransport=true,auth.peer.useAutoTLS=true
refuses disasterRecovery move_to_bitnami etcd deploy/helm
refuses "does not run etcd" move_back --set image.repository=pause
serves_all ours

say "an interrupted move back goes on"
documented roll-back/with-helm-1
go-etcdutl snapshot restore "$(ls etcd-2*.db | tail --lines 1)" --data-dir restored-later
interrupted_move_back() (
  echo() { [[ $1 != "etcd-2: etcdutl rollback"* || $1 = *--dry-run ]] || { builtin echo interrupted; exit 1; }; builtin echo "$@"; }
  move_back
)
refuses interrupted interrupted_move_back
[[ -f $(volume_of data-etcd-1)/data/member/snap/db && -d $(volume_of data-etcd-2)/data/member/state ]]
echo "disasterRecovery: {enabled: true}" >> etcd-bitnami.yaml
documented roll-back/with-helm-2
documented roll-back/with-helm-2
serves_all etcd
prints "$ids" members
prints "no" kubectl get statefulset etcd --output jsonpath='{..env[?(@.name=="ETCD_DISASTER_RECOVERY")].value}'
prints "" find $VOLUMES/*/data ! -user 1001
