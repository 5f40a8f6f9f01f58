# Copies of the volumes run in another namespace beside a cluster under load, which then restarts member by member.
source $CHECK/scripts/control_plane.sh

helm install etcd deploy/helm --set insecure=true,auth.enabled=true,auth.rootPassword=secret \
  --set-json 'extraEnvVars=[{"name":"ETCD_BCRYPT_COST","value":"4"}]'
settled 3
members=$(ctl member list) service=$(kubectl get service etcd --output jsonpath='{.spec.clusterIP}')
real() { etcdctl --endpoints "$service:2379" --user root:secret "$@"; }
cluster_id() { ctl member list --write-out fields | grep ClusterID; }
real_id=$(cluster_id)
for ((count = 0; ; count++)); do
  if real put load/$count "" &> /dev/null; then echo load/$count >> acknowledged; fi
  sleep 0.5
done &
load=$!

say "the volumes are copied as they are at one moment"
kubectl create namespace drill
for n in 0 1 2; do
  kubectl get statefulset etcd --output json | jq --arg name data-etcd-$n \
    '.spec.volumeClaimTemplates[0] | .metadata = {$name, namespace: "drill"}' | kubectl create --filename -
  copies[n]=$VOLUMES/$(uids pvc data-etcd-$n --namespace drill)
  eventually test -d "${copies[n]}"
  stopped=$(processes etcd-$n)
  kill -STOP $stopped
  cp --archive "$(volume_of data-etcd-$n)/." "${copies[n]}"
  kill -CONT $stopped
done
# Without this file, a pod takes the peer URLs from member/peers.
rm --force "${copies[1]}/data.peer-url"

say "the operator only installs the chart, with the real cluster's archive"
kubectl create secret generic etcd-backup-key --namespace drill --from-literal backup.key=none
helm get values etcd --output yaml | helm install etcd deploy/helm --namespace drill --no-hooks --values - \
  --set backup.url=s3://bucket/prod,backup.keySecret=etcd-backup-key
kubectl config set-context --current --namespace drill
for n in 0 1 2; do eventually logs etcd-$n "the data belong to the cluster of http://etcd-"; done
WAIT_SECONDS=60 refuses "gave up" force_new_cluster etcd-0 --accept-loss
eventually logs etcd-0 "empty backup.url"
helm uninstall etcd
kubectl delete configmap etcd-members
eventually prints "" kubectl get pod --output name
kubectl config set-context --current --namespace etcd

documented test-restore/with-helm-1
prints "${keys[0]}" ctl get "key/${keys[0]}" --print-value-only
ctl put drill only
[ "$(cluster_id)" != "$real_id" ]
prints 3 eval 'ctl member list | grep --count "drill.svc:2380"'
prints 3 voters

say "the real cluster restarts beside it"
kubectl config set-context --current --namespace etcd
kubectl rollout restart statefulset/etcd
kubectl rollout status statefulset/etcd
kubectl config set-context --current --namespace drill
documented test-restore/with-helm-2
settled 3
kill $load
prints "$members" ctl member list
prints "" ctl get drill
prints "" eval 'comm -23 <(sort acknowledged) <(ctl get load/ --prefix --keys-only | sort)'
say "none of $(wc --lines < acknowledged) acknowledged writes is lost"
