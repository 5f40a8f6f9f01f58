# Releases with other names and the remaining values are installed and updated.
STATEFULSET=store-etcd
source $CHECK/scripts/control_plane.sh

helm install store deploy/helm --set insecure=true,replicaCount=2,readReplicas=1,tls.enabled=true,tls.peers=auto,tls.clients=auto
settled 2 1
say "a global storage class is that of new installations only"
[[ $(helm template store deploy/helm --set insecure=true,global.storageClass=fast) = *'storageClassName: "fast"'* ]]
helm upgrade store deploy/helm --reuse-values --set global.storageClass=fast
say "authentication is enabled later"
helm upgrade store deploy/helm --reuse-values --set auth.enabled=true,auth.rootPassword=a
settled 2 1
prints "Authentication Status: true" eval 'ctl auth status | sed -n 1p'
helm test store
say "helm test fails if a member is missing"
kubectl scale statefulset store-etcd-replica --replicas 0
settled 2
refuses failed helm test store --timeout 5m
helm uninstall store
eventually prints "" kubectl get pod --selector app.kubernetes.io/name=store-etcd --output name

say "no cluster is founded beside a volume that may have data"
kubectl delete pvc data-store-etcd-0 data-store-etcd-replica-0
helm install store deploy/helm --set insecure=true,replicaCount=1
eventually logs store-etcd-0 "or the claim data-store-etcd-1 is deleted"
kubectl delete pvc data-store-etcd-1
keys=()
settled 1
helm uninstall store

STATEFULSET=cache keys=()
documented install/with-helm-2
helm install cache deploy/helm --values - <<END
fullnameOverride: cache
insecure: true
persistence: {enabled: false}
podAntiAffinityPreset: soft
nodeSelector: {kubernetes.io/hostname: node}
tolerations: [{operator: Exists}]
podLabels: {team: storage}
commonLabels: {owner: platform, app.kubernetes.io/name: ignored}
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}
topologySpreadConstraints: [{maxSkew: 2, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]
sidecars:
  - {name: helper, image: "example.com/pause:1", command: [/pause], securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}
image: {pullSecrets: [registry]}
service: {annotations: {team: storage}}
networkPolicy: {extraClients: [{namespaceSelector: {}}]}
autoCompactionMode: revision
autoCompactionRetention: 10000000
metrics: {serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}, dashboard: {enabled: true}}
auth: {enabled: true, rootPassword: "a: b"}
END
settled 3
address=$(kubectl get pod cache-0 --output jsonpath='{.status.podIP}')
refuses "user name is empty" etcdctl --endpoints "$address:2379" get key
etcdctl --endpoints "$address:2379" --user root --password "a: b" get key
prints "cache cache" kubectl get servicemonitor,prometheusrule --selector release=kube-prometheus-stack \
  --output jsonpath='{..metadata.name}'
prints "cache cache cache" kubectl get pdb,role,statefulset --selector owner=platform --output jsonpath='{.items[*].metadata.name}'
prints "platform kubernetes.io/os 2 true" kubectl get pod cache-0 --output \
  jsonpath='{.metadata.labels.owner} {..nodeAffinity..key} {..maxSkew} {..initContainerStatuses[0].ready}'
say "members without volumes keep their data through an update"
kubectl rollout restart statefulset/cache
settled 3
