# The chart with TLS, authentication and snapshots goes through every procedure.
source $CHECK/scripts/control_plane.sh

say "wrong values are rejected"
helm lint --strict deploy/helm
refuses replicas helm template etcd deploy/helm --set replicas=3
refuses replicaCount helm template etcd deploy/helm --set replicaCount=0
for value in persistence.enabled autoCompactionRetention networkPolicy.enabled; do
  refuses "${value#*.}" helm template etcd deploy/helm --set $value=null
done
refuses "would never compact" helm template etcd deploy/helm --set autoCompactionMode=revision
refuses auth.rootPassword helm template etcd deploy/helm --set insecure=true --set auth.enabled=true
refuses "needs tls.enabled" helm template etcd deploy/helm --set insecure=true --set tls.certManager.enabled=true
refuses "applications need" helm template etcd deploy/helm --set insecure=true --set 'applications.shop.read={/}'
refuses "limits need" helm template etcd deploy/helm --set insecure=true --set limits.users.shop.max-watchers=1
refuses max-key helm template etcd deploy/helm --set insecure=true --set limits.prefixes./shop/.max-key=1
refuses "called root" helm template etcd deploy/helm --set insecure=true --set 'applications.root.read={/}'
hosting=(--set 'tls.enabled=true,tls.certManager.enabled=true,auth.enabled=true,auth.rootPassword=secret,applications.cp.keyspace=/cp/')
for retention in 0 599s; do
  refuses "10m or more" helm template etcd deploy/helm "${hosting[@]}" --set autoCompactionRetention=$retention
done
for retention in 1 10m; do
  helm template etcd deploy/helm "${hosting[@]}" --set autoCompactionRetention=$retention > /dev/null
done
refuses applications helm template etcd deploy/helm "${hosting[@]}" --set 'applications.cp.read={/}'

say "an open cluster and a backup without a key need a choice"
password=auth.enabled=true,auth.rootPassword=secret
refuses "set insecure=true" helm template etcd deploy/helm
refuses "peers need no certificate" helm template etcd deploy/helm --set $password
for mode in server auto none; do
  refuses "peers need no certificate" helm template etcd deploy/helm --set tls.enabled=true,tls.peers=$mode,$password
  refuses "clients need neither" helm template etcd deploy/helm --set tls.enabled=true,tls.clients=$mode
  helm template etcd deploy/helm --set tls.enabled=true,tls.clients=$mode,$password > /dev/null
done
refuses backup.keySecret helm template etcd deploy/helm --set insecure=true,backup.url=s3://bucket/prod

for role in server peer client app-shop app-reports; do certify etcd-$role; done &> cert-manager.log &
documented install/with-helm-3
settled 3
prints "Authentication Status: true" eval 'ctl auth status | sed -n 1p'
refuses grow-the-volumes helm upgrade etcd deploy/helm --reuse-values --set persistence.size=20Gi
refuses "cannot change" helm upgrade etcd deploy/helm --set tls.enabled=false

say "an application gets only its prefixes"
address=$(kubectl get pod etcd-0 --output jsonpath='{.status.podIP}')
as() {
  etcdctl --endpoints "https://$address:2379" --insecure-skip-tls-verify \
    --cert "etcd-app-$1-tls/tls.crt" --key "etcd-app-$1-tls/tls.key" "${@:2}"
}
peer_port() { curl --silent --show-error --insecure --cert "$1/tls.crt" --key "$1/tls.key" "https://$address:2380/members"; }
as shop put /shop/item one
refuses "permission denied" as shop get key/ --prefix
refuses "permission denied" as shop user list
for secret in etcd-app-shop-tls etcd-client-tls; do refuses alert peer_port $secret; done
documented users/with-helm-1
eventually prints one as reports get /shop/item --print-value-only
refuses "permission denied" as reports put /shop/item two
refuses "permission denied" as shop get /shop/item
helm upgrade etcd deploy/helm --reuse-values --set applications.reports=false
refuses "permission denied" as reports get /shop/item
say "a rollback takes the rights of the later values away"
helm upgrade etcd deploy/helm --reuse-values --set-json 'applications.shop={"read": ["/shop/"]}'
eventually prints one as shop get /shop/item --print-value-only
helm rollback etcd
refuses "permission denied" as shop get /shop/item

say "a team gets its limits, and keeps those that the values do not name"
certify etcd-app-billing &>> cert-manager.log &
documented tenants/with-helm-1
eventually as billing put /billing/invoice one
helm upgrade etcd deploy/helm --reuse-values --set-json 'limits={"prefixes": {"/billing/": {"max-keys": 1}}}'
refuses 'prefix "/billing/" has max-keys 1' as billing put /billing/receipt two
prints 500 eval 'as billing tenant list --write-out json | jq ".users[0].limits[\"requests-per-second\"]"'
as billing del /billing/invoice

documented configure/with-helm-1
settled 3
documented members/with-helm-1
settled 5
helm upgrade etcd deploy/helm --reuse-values --set replicaCount=3
settled 3

pods=$(uids pod etcd-{0..2})
documented configure/grow-the-volumes-1
settled 3
prints "$pods" uids pod etcd-{0..2}
eventually prints 20Gi kubectl get pvc data-etcd-2 --output jsonpath='{.status.capacity.storage}'

check_recovery

say "a new installation continues with the data"
helm get values etcd --output yaml > values.yaml
helm uninstall etcd
eventually prints "" kubectl get statefulset,pod --selector app.kubernetes.io/name=etcd --output name
helm install etcd deploy/helm --values values.yaml
settled 3
documented uninstall/with-helm-1
documented uninstall/with-helm-2
prints persistentvolumeclaim/etcd-snapshots kubectl get pvc --output name
