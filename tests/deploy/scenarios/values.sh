# The rendered chart, with TLS, authentication and a backup, follows its values. No call of a client fails meanwhile.
source $CHECK/scripts/control_plane.sh
source $CHECK/scripts/s3.sh

if [ -e $CHECK/bin/weed ]; then
  start_s3 10.244.0.1
  kubectl create secret generic bucket --from-env-file <(cat s3.env; echo AWS_CA_BUNDLE=/etc/etcd/backup/ca.crt)
  documented backup/before-you-start-1
  kubectl create secret generic key --from-file backup.key --from-file ca.crt
  values=(--set backup.url=s3://bucket/prod,backup.credentialsSecret=bucket,backup.keySecret=key)
fi
render --set tls.enabled=true,tls.certManager.enabled=true,auth.enabled=true,auth.rootPassword=secret
service=$(kubectl get service etcd --output jsonpath='{.spec.clusterIP}')
certify etcd-server "IP:$service"
certify etcd-client
# The certificate will name the replicas once there are some.
certify etcd-peer "DNS:etcd-replica-0.etcd-replica-peers.etcd.svc,DNS:etcd-replica-1.etcd-replica-peers.etcd.svc"
settled 3
eventually prints "Authentication Status: true" eval 'ctl auth status | sed -n 1p'

steady -endpoints "https://$service:2379" -cacert ca.crt -cert etcd-client-tls/tls.crt -key etcd-client-tls/tls.key &> steady.log &
client=$! steps=0
# The client has gone on, and none of its calls, watches and leases has failed.
no_call_failed() {
  ((steps == 0)) || kill -USR1 $client
  eventually grep "^step $((steps++)): " steady.log
  say "$(grep ^step steady.log | tail --lines 1)"
  prints "" grep --invert-match ^step steady.log <(echo) --no-filename
}
no_call_failed

say "an update replaces each pod"
pods=$(uids pod etcd-{0..2})
render --set logLevel=warn
kubectl rollout status statefulset/etcd
settled 3
for pod in $pods; do [[ $(uids pod) != *$pod* ]]; done
no_call_failed

say "a template that cannot start takes only one member, and its correction goes through"
pods=$(uids pod etcd-0 etcd-1)
render --set-json 'extraEnvVars=[{"name":"ETCD_MAX_TXN_OPS","value":"many"}]'
eventually logs etcd-2 ETCD_MAX_TXN_OPS
say "a pod that is deleted meanwhile keeps the quorum"
kubectl delete pod etcd-1 --wait=false
eventually logs etcd-1 "etcd-2 is not ready"
no_call_failed
prints "$pods" uids pod etcd-0 etcd-1
render --set-json 'extraEnvVars=[]'
settled 3
no_call_failed

say "TLS between the members is not turned off"
render --set tls.peers=none
eventually logs etcd-2 "undo that"
all_serve
render --set tls.peers=mutual
settled 3
no_call_failed

say "the cluster grows, with read replicas"
render --set replicaCount=5,readReplicas=2
settled 5 2
VIA=etcd-replica-1 prints "${keys[-1]}" ctl get "key/${keys[-1]}" --print-value-only
no_call_failed
say "it shrinks to one member"
render --set replicaCount=1,readReplicas=0
settled 1
no_call_failed
say "it grows again on the volumes of removed members, during an update"
render --set replicaCount=3,logLevel=info
settled 3
[ -d "$(volume_of data-etcd-2)/data.removed/member" ]
no_call_failed
say "all pods are deleted at once"
kubectl delete pod etcd-{0..2}
settled 3
no_call_failed
kill $client

say "an update waits while a member is unwell"
stopped=$(processes etcd-0)
kill -STOP $stopped
kubectl rollout restart statefulset/etcd
eventually logs etcd-2 "etcd-0 is not ready"
VIA=etcd-2 eventually ctl put while "it waits"
say "a shorter grace period ends the wait"
timeout 5m kubectl delete pod etcd-2 --grace-period=1
kill -CONT $stopped || true
settled 3

say "a member whose pod is down is removed too"
render --set replicaCount=4
settled 4
stopped=$(processes etcd-3)
kill -STOP $stopped
render --set replicaCount=3
eventually prints 3 voters
kill -KILL $stopped || true
settled 3

if [ -e $CHECK/bin/weed ]; then
  eventually kubectl exec etcd-0 -- etcdutl backup verify s3://bucket/prod --backup-key-file /etc/etcd/backup/backup.key
fi
