# The chart backs up to an S3 server with credentials and a private CA, and restore_backup restores from it.
if [ ! -e $CHECK/bin/weed ]; then
  skipped helm-chart/backup-values-1 "it needs SeaweedFS"
  skipped restore/with-helm-1 "it needs SeaweedFS"
  return
fi
source $CHECK/scripts/control_plane.sh
source $CHECK/scripts/s3.sh
start_s3 10.244.0.1

# Keeps the jobs' logs, or pretends that their pods are gone.
kubectl() {
  case $* in
    logs*) [ -n "${NO_PODS-}" ] || command kubectl "$@" | tee --append jobs.log ;;
    *) command kubectl "$@" ;;
  esac
}
kubectl create secret generic etcd-bucket --from-env-file <(cat s3.env; echo AWS_CA_BUNDLE=/etc/etcd/backup/ca.crt)

documented helm-chart/backup-values-1
set_entry() { kubectl patch secret etcd-backup-key --patch "data: {$1: $(base64 --wrap 0)}"; }
set_entry ca.crt < ca.crt
helm install etcd deploy/helm --values - <<END
insecure: true
replicaCount: 1
backup: {url: s3://bucket/prod, credentialsSecret: etcd-bucket, keySecret: etcd-backup-key, egressPorts: [8443], verifySchedule: "@weekly"}
serviceAccount: {annotations: {example.com/role: backup}}
podLabels: {example.com/identity: "true"}
extraEnvVars: [{name: TZ, value: UTC}]
END
prints backup kubectl get serviceaccount etcd --output jsonpath='{.metadata.annotations.example\.com/role}'
prints "true UTC" eval "backup_job | kubectl patch --local --filename - --patch {} \
  --output jsonpath='{.spec.template.metadata.labels.example\.com/identity} {..env[?(@.name==\"TZ\")].value}'"
retry all_serve
backup() { kubectl exec etcd-0 -- etcdutl backup "$1" s3://bucket/prod "${@:2}"; }
eventually backup verify

say "the unencrypted archive gets a key"
documented backup/before-you-start-1
cat backup.key - <<< none | set_entry backup.key
kubectl delete pod etcd-0
helm upgrade etcd deploy/helm --reuse-values --set replicaCount=3
settled 3
needs_key() { [[ $(backup verify 2>&1) = *"needs key"* ]]; }
eventually needs_key
eventually backup verify --backup-key-file /etc/etcd/backup/backup.key
kubectl create job verify --from cronjob/etcd-verify-backup
kubectl wait job/verify --for condition=Complete --timeout 3m
intact 3

say "without the first job's plan, a time deletes nothing"
volumes=$(uids pvc) time=$(date +@%s.%N)
ctl put tick 0
NO_PODS=1 refuses "changed nothing" restore_backup --to-time "$time"
prints "$volumes" uids pvc

say "an age means the same time in both jobs"
timeline() { backup describe --write-out json | jq --exit-status --raw-output 'max_by(.completeUntil).timeline'; }
first=$(timeline) wanted=$SECONDS
for n in {1..15}; do ctl put tick $n; sleep 1; done
ctl put later "than that time"
: > jobs.log
TIME=$((SECONDS - wanted))s documented restore/with-helm-1
intact 3
prints "" ctl get later
mapfile -t restored < <(grep ^restored jobs.log)
[ "${restored[0]% as revision *}" = "${restored[1]% as revision *}" ]

say "a healthy backup gives the latest state, once it has only one timeline"
has_continued() { newest=$(timeline) && [ "$newest" != "$1" ]; }
eventually has_continued "$first"
pods=$(uids pod etcd-{0..2})
refuses "choose one with --timeline" restore_backup
prints "$pods" uids pod etcd-{0..2}
curl --fail --request DELETE "http://10.244.0.1:8888/buckets/bucket/prod/$first?recursive=true"
volumes=$(uids pvc data-etcd-0) second=$(timeline)
ctl put latest write
restore_backup
prints "$volumes" uids pvc data-etcd-0
[ -d "$(volume_of data-etcd-0)/replaced-2/member" ]
intact 1
prints write ctl get latest --print-value-only

say "a backup that has ended deletes nothing"
eventually has_continued "$second"
kubectl set env statefulset/etcd ETCD_BACKUP_{URL,RETENTION,KEY_FILE}-
eventually is_settled 1 0
ctl put only "on the volume"
volumes=$(uids pvc)
if restore_backup --timeline "$newest" &> refusal; then fail "restore_backup succeeded"; fi
cat refusal
grep "complete only until" refusal
prints "$volumes" uids pvc
prints "on the volume" ctl get only --print-value-only

say "the printed flags accept its last state"
restore_backup $(grep --only-matching -- '--timeline=[^ ]* --to-index=[0-9]*' refusal)
intact 1
prints "" ctl get only
