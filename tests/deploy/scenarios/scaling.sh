# A release with another name and without TLS grows from one member to five and back. Then one
# without volumes, and with the remaining values, is updated.
STATEFULSET=store-etcd
source $CHECK/scripts/control_plane.sh

helm install store deploy/helm --set replicaCount=1
documented kubernetes/after-the-first-start-1
intact 1
refuses "only an installation" helm upgrade store deploy/helm --reuse-values --set auth.enabled=true,auth.rootPassword=a
refuses "1 to 7" scale_members 0
for count in 3 5 3 1; do
  say "scale_members $count"
  scale_members $count
  intact $count
done
eventually prints persistentvolumeclaim/data-store-etcd-0 kubectl get pvc --output name
say "read replicas come and go, and stay while the voters change"
helm upgrade store deploy/helm --reuse-values --set readReplicas=2
documented kubernetes/read-replicas-1
scale_members 2
intact 2
VIA=store-etcd-replica-1 prints "${keys[-1]}" ctl get "key/${keys[-1]}" --print-value-only
eventually ctl doctor
helm upgrade store deploy/helm --reuse-values --set readReplicas=0,replicaCount=2
documented kubernetes/read-replicas-1
eventually ctl doctor
prints "" kubectl get pvc --selector app.kubernetes.io/name=store-etcd-replica --output name
helm uninstall store

STATEFULSET=cache keys=()
documented kubernetes/running-in-kubernetes-1
helm install cache deploy/helm --values - <<END
fullnameOverride: cache
persistence: {enabled: false}
podAntiAffinityPreset: soft
nodeSelector: {kubernetes.io/hostname: node-0}
tolerations: [{operator: Exists}]
podLabels: {team: storage}
image: {pullSecrets: [registry]}
service: {annotations: {team: storage}}
networkPolicy: {extraClients: [{namespaceSelector: {}}]}
autoCompactionMode: revision
autoCompactionRetention: 10000000
metrics: {serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}, dashboard: {enabled: true}}
auth: {enabled: true, rootPassword: "a: b"}
END
documented kubernetes/after-the-first-start-1
intact 3
address=$(kubectl get pod cache-0 --output jsonpath='{.status.podIP}')
refuses "user name is empty" etcdctl --endpoints "$address:2379" get key
etcdctl --endpoints "$address:2379" --user root --password "a: b" get key
prints "cache cache" kubectl get servicemonitor,prometheusrule --selector release=kube-prometheus-stack \
  --output jsonpath='{..metadata.name}'
documented kubernetes/updating-2
intact 3
