# Generated from deploy/helm by `cargo xtask deploy-check --render`, with `--set insecure=true`. Checksum: 01c427cbc74eea81
---
# Source: etcd/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  podSelector:
    matchExpressions:
    - key: etcd-rust/statefulset
      operator: In
      values:
      - etcd
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchExpressions:
            - key: etcd-rust/statefulset
              operator: In
              values:
              - etcd
      ports:
        - port: peer
        - port: client
        - port: metrics
    - from:
        - podSelector:
            matchLabels:
              etcd-client: "true"
      ports:
        - port: client
    # The kubelet's probes need no rule: a node always reaches its own pods.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: "monitoring"
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: metrics
  egress:
    - to:
        - podSelector:
            matchExpressions:
            - key: etcd-rust/statefulset
              operator: In
              values:
              - etcd
      ports:
        - port: peer
        - port: client
        - port: metrics
    # The Kubernetes API. No selector matches it, and policies see the port behind its Service.
    - ports:
        - port: 443
        - port: 6443
        - port: 8443
        - port: 16443
    # DNS at any address: a node-local cache runs in the node's network, where no selector matches.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
---
# Source: etcd/templates/poddisruptionbudget.yaml
# Allows one eviction at a time. An unready member does not count and may always be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchExpressions:
      - key: statefulset.kubernetes.io/pod-name
        operator: In
        values: [etcd-0, etcd-1, etcd-2, etcd-3, etcd-4, etcd-5, etcd-6]
---
# Source: etcd/templates/serviceaccount.yaml
# Only the members' pods and the test mount its token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "etcd"
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
automountServiceAccountToken: false
---
# Source: etcd/templates/configmap.yaml
# The members that the values ask for. The ConfigMap etcd-members overrides it if it exists.
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-bootstrap
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
data:
  ETCD_INITIAL_CLUSTER: etcd-0=http://etcd-0.etcd-peers.etcd.svc:2380,etcd-1=http://etcd-1.etcd-peers.etcd.svc:2380,etcd-2=http://etcd-2.etcd-peers.etcd.svc:2380
  ETCD_INITIAL_CLUSTER_STATE: new
---
# Source: etcd/templates/configmap.yaml
# Pods that serve add an entry. If they then lose all volumes, they wait for a restore instead of
# founding an empty cluster. It has no data here, so that applying it again keeps the entry.
apiVersion: v1
kind: ConfigMap
metadata:
  name: etcd-served
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
---
# Source: etcd/templates/serviceaccount.yaml
# A pod reads these to tell a restart from scaling down, and a new cluster from one that is down.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
rules:
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: ["etcd"]
    verbs: [get]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [etcd, etcd-replica]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [etcd-0, etcd-1, etcd-2, etcd-3, etcd-4, etcd-5, etcd-6, etcd-replica-0, etcd-replica-1, etcd-replica-2, etcd-replica-3, etcd-replica-4, etcd-replica-5, etcd-replica-6, etcd-replica-7, etcd-replica-8, etcd-replica-9]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-etcd-0, data-etcd-1, data-etcd-2, data-etcd-3, data-etcd-4, data-etcd-5, data-etcd-6, data-etcd-replica-0, data-etcd-replica-1, data-etcd-replica-2, data-etcd-replica-3, data-etcd-replica-4, data-etcd-replica-5, data-etcd-replica-6, data-etcd-replica-7, data-etcd-replica-8, data-etcd-replica-9]
    verbs: [get]
  # It evicts outdated pods that run no member. The disruption budget protects the others.
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: [etcd-0, etcd-1, etcd-2, etcd-3, etcd-4, etcd-5, etcd-6]
    verbs: [create]
  # It notes that a cluster has served.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [etcd-served]
    verbs: [patch]
  # It says in one event what it waits for.
  - apiGroups: [""]
    resources: [events]
    resourceNames: [etcd-0.waiting, etcd-1.waiting, etcd-2.waiting, etcd-3.waiting, etcd-4.waiting, etcd-5.waiting, etcd-6.waiting, etcd-replica-0.waiting, etcd-replica-1.waiting, etcd-replica-2.waiting, etcd-replica-3.waiting, etcd-replica-4.waiting, etcd-replica-5.waiting, etcd-replica-6.waiting, etcd-replica-7.waiting, etcd-replica-8.waiting, etcd-replica-9.waiting]
    verbs: [get, create, update]
---
# Source: etcd/templates/serviceaccount.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: etcd}
subjects:
  - {kind: ServiceAccount, name: "etcd", namespace: "etcd"}
---
# Source: etcd/templates/services.yaml
# Gives each member a DNS name: etcd-0.etcd-peers and so on. The names must resolve before the
# members are ready, because they need them to form a quorum.
apiVersion: v1
kind: Service
metadata:
  name: etcd-peers
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
    etcd-rust/statefulset: etcd
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: etcd
    etcd-rust/statefulset: etcd
  ports:
    - name: peer
      port: 2380
      targetPort: peer
    - name: client
      port: 2379
      targetPort: client
    - name: metrics
      port: 2381
      targetPort: metrics
---
# Source: etcd/templates/services.yaml
# The client Service, which routes to any ready member.
apiVersion: v1
kind: Service
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: etcd
    etcd-rust/statefulset: etcd
  ports:
    - name: client
      port: 2379
      targetPort: client
---
# Source: etcd/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  serviceName: etcd-peers
  replicas: 3
  # This cannot change. A StatefulSet takes only the pods that have its name.
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
  # A single member has no quorum and never becomes ready, so all must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
    # With a partition, a pod that you delete gets the new template out of turn.
    rollingUpdate: {partition: 0}
  # Keep the volumes when the StatefulSet is deleted or scaled down.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: etcd
        etcd-rust/statefulset: etcd
      annotations:
        kubectl.kubernetes.io/default-container: etcd
    spec:
      serviceAccountName: "etcd"
      # A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      automountServiceAccountToken: true
      # A deleted pod keeps its member running while the cluster needs it. Otherwise it ends in seconds.
      terminationGracePeriodSeconds: 300
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchExpressions:
                  - key: statefulset.kubernetes.io/pod-name
                    operator: In
                    values: [etcd-0, etcd-1, etcd-2, etcd-3, etcd-4, etcd-5, etcd-6]
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchExpressions:
              - key: statefulset.kubernetes.io/pod-name
                operator: In
                values: [etcd-0, etcd-1, etcd-2, etcd-3, etcd-4, etcd-5, etcd-6]
      containers:
        - name: etcd
          # etcdctl runs the server, and adds and removes members as the StatefulSets grow and shrink.
          command:
            - /usr/local/bin/etcdctl
            - pod
            - --statefulset=etcd
            - --domain=etcd-peers.$(POD_NAMESPACE).svc
            - --replica-domain=etcd-replica-peers.$(POD_NAMESPACE).svc
            - --
            - /usr/local/bin/etcd
          image: etcd-rust:3.7.5-0.3.0
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # The list of members is not in the pod template, so scaling outdates no pod.
          envFrom:
            - configMapRef:
                name: etcd-bootstrap
            - configMapRef:
                name: etcd-members
                optional: true
            - configMapRef:
                name: etcd-served
                optional: true
          # Settings are environment variables, so that an overlay can patch one by name. As in
          # etcd, also passing the same setting as a flag is an error.
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # For a deleted pod that cannot read the Kubernetes API.
            - name: POD_GRACE_SECONDS
              value: "300"
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/etcd/data
            - name: ETCD_LISTEN_PEER_URLS
              value: http://0.0.0.0:2380
            - name: ETCD_LISTEN_CLIENT_URLS
              value: http://0.0.0.0:2379
            # For the probes, the other pods and Prometheus. Plain HTTP even if the other listeners use TLS.
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2379
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: etcd
            # Ten read replicas and a new voter, so that adding replicas restarts no member.
            - name: ETCD_MAX_LEARNERS
              value: "11"
            - name: ETCD_QUOTA_BACKEND_BYTES
              value: "2147483648"
            - name: ETCD_AUTO_COMPACTION_MODE
              value: periodic
            - name: ETCD_AUTO_COMPACTION_RETENTION
              value: "1h"
            - name: ETCD_LOG_LEVEL
              value: info
            # For etcdctl, also in `kubectl exec POD -- etcdctl`.
            - name: ETCDCTL_ENDPOINTS
              value: $(ETCD_ADVERTISE_CLIENT_URLS)
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: metrics
              containerPort: 2381
          # Allows five minutes to replay a long log or to wait for the peers' DNS names.
          startupProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 60
            terminationGracePeriodSeconds: 60
          # Checks that this member can read its own data. Quorum loss must not restart it.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 15
            failureThreshold: 6
            terminationGracePeriodSeconds: 60
          # Checks that the cluster serves requests through this member.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 3
          resources:
            limits:
              memory: 4Gi
            requests:
              cpu: 500m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: etcd
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
