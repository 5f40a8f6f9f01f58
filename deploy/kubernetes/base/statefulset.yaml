apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  serviceName: etcd-peers
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
  # A single member has no quorum and never becomes ready, so all must start in parallel.
  podManagementPolicy: Parallel
  updateStrategy:
    type: RollingUpdate
  # Keep the volumes when the StatefulSet is deleted or scaled down.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      annotations:
        kubectl.kubernetes.io/default-container: etcd
    spec:
      serviceAccountName: etcd
      automountServiceAccountToken: false
      # A service called etcd would put variables such as ETCD_PORT into the environment, which a
      # member takes for misspelt settings.
      enableServiceLinks: false
      # On shutdown a member transfers leadership and closes its connections in a second or two, so
      # it needs no preStop hook. The remaining time lets a slow disk flush. If the member is killed
      # after that, it only has more log to replay.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: etcd
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: etcd
      containers:
        - name: etcd
          image: etcd-rust
          command: [/usr/local/bin/etcd-server]
          # Settings are environment variables, so that an overlay can patch one by name. As in
          # etcd, also passing the same setting as a flag is an error.
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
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
            # For the probes and Prometheus. Plain HTTP even if the other listeners use TLS.
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: http://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(ETCD_NAME).etcd-peers.$(POD_NAMESPACE).svc:2379
            - name: ETCD_INITIAL_CLUSTER
              value: >-
                etcd-0=http://etcd-0.etcd-peers.$(POD_NAMESPACE).svc:2380,etcd-1=http://etcd-1.etcd-peers.$(POD_NAMESPACE).svc:2380,etcd-2=http://etcd-2.etcd-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: etcd
            # This applies only while the data directory is empty. A member that lost its volume
            # learns from its peers that it was already bootstrapped, and refuses to start. Start it
            # once with "existing" to let it rejoin.
            - name: ETCD_INITIAL_CLUSTER_STATE
              value: new
            - name: ETCD_QUOTA_BACKEND_BYTES
              value: "2147483648"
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
          # Checks that this member can read its own data. Quorum loss must not restart it.
          livenessProbe:
            httpGet:
              path: /livez
              port: metrics
            periodSeconds: 10
            timeoutSeconds: 15
            failureThreshold: 6
          # Checks that the cluster serves requests through this member.
          readinessProbe:
            httpGet:
              path: /readyz
              port: metrics
            periodSeconds: 5
            timeoutSeconds: 10
            failureThreshold: 3
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # No CPU limit: a throttled member misses heartbeats.
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            limits:
              memory: 4Gi
          volumeMounts:
            - name: data
              mountPath: /var/lib/etcd
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # Space for twice the quota (RocksDB rewrites files), the Raft log and a checkpoint.
            storage: 10Gi
