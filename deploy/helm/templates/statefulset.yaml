{{- $name := include "etcd.name" . -}}
{{- $backup := include "etcd.backup" . | fromYaml -}}
{{- $scheme := include "etcd.scheme" . -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if ne (int .spec.replicas) (int $.Values.replicaCount) -}}
{{- fail (printf "replicaCount is %v, but the StatefulSet has %v: add or remove members first, as deploy/manual/kubernetes.md describes" $.Values.replicaCount .spec.replicas) -}}
{{- end -}}
{{- if ne (toJson .spec | contains "ETCD_PEER_CERT_FILE") $.Values.tls.enabled -}}
{{- fail "tls.enabled cannot change: the members' URLs are part of their data" -}}
{{- end -}}
{{- if and $.Values.auth.enabled $.Values.auth.setupJob (not (toJson .spec | contains "ETCDCTL_PASSWORD")) -}}
{{- fail "only an installation enables authentication: set auth.setupJob=false, restart the members, and enable it with etcdctl" -}}
{{- end -}}
{{- end -}}
{{- range $suffix := include "etcd.sets" . | fromJsonArray }}
{{- $set := print $name $suffix }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "etcd.metadata" (list . $suffix) }}
spec:
  serviceName: {{ $set }}-peers
  replicas: {{ if $suffix }}{{ .Values.readReplicas }}{{ else }}{{ .Values.replicaCount }}{{ end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $set }}
  # A single member has no quorum and never becomes ready, so all must start in parallel.
  podManagementPolicy: Parallel
  {{- if not $suffix }}
  # With parallel pods, a rolling update may stop a member while another is down.
  updateStrategy:
    type: OnDelete
  {{- end }}
  # Keep the volumes when the StatefulSet is deleted or scaled down.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels: {{- merge (dict "app.kubernetes.io/name" $set) .Values.podLabels | toYaml | nindent 8 }}
      annotations: {{- merge (dict "kubectl.kubernetes.io/default-container" "etcd") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      # On shutdown a member transfers leadership and closes its connections in a second or two, so
      # it needs no preStop hook. The remaining time lets a slow disk flush. If the member is killed
      # after that, it only has more log to replay.
      terminationGracePeriodSeconds: 30
      affinity:
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: {{ $set }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: {{ $set }}
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $set }}
      containers:
        - name: etcd
          command: [/usr/local/bin/etcd]
          {{- include "etcd.container" . | nindent 10 }}
          # The list of members is not in the pod template, so scaling outdates no pod.
          envFrom:
            - configMapRef:
                name: {{ $name }}-bootstrap
            - configMapRef:
                name: {{ $name }}-members
                optional: true
            {{- with $backup.credentialsSecret }}
            - secretRef:
                name: {{ quote . }}
            {{- end }}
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
              value: {{ $scheme }}://0.0.0.0:2380
            - name: ETCD_LISTEN_CLIENT_URLS
              value: {{ $scheme }}://0.0.0.0:2379
            # For the probes and Prometheus. Plain HTTP even if the other listeners use TLS.
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: {{ $scheme }}://$(ETCD_NAME).{{ $set }}-peers.$(POD_NAMESPACE).svc:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: {{ $scheme }}://$(ETCD_NAME).{{ $set }}-peers.$(POD_NAMESPACE).svc:2379
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: {{ $name }}
            {{- if $suffix }}
            - name: ETCD_READ_REPLICA
              value: "true"
            # A replica never starts a cluster, not even while the voters recover from a lost quorum.
            - name: ETCD_INITIAL_CLUSTER_STATE
              value: existing
            - name: ETCD_FORCE_NEW_CLUSTER
              value: "false"
            {{- end }}
            {{- if not (toJson .Values.extraEnvVars | contains "ETCD_MAX_LEARNERS") }}
            # Ten read replicas and a new voter, so that adding replicas restarts no member.
            - name: ETCD_MAX_LEARNERS
              value: "11"
            {{- end }}
            - name: ETCD_QUOTA_BACKEND_BYTES
              value: {{ int64 .Values.quotaBackendBytes | quote }}
            - name: ETCD_AUTO_COMPACTION_MODE
              value: {{ .Values.autoCompactionMode }}
            - name: ETCD_AUTO_COMPACTION_RETENTION
              {{- $retention := .Values.autoCompactionRetention }}
              value: {{ ternary $retention (int64 $retention) (kindIs "string" $retention) | quote }}
            - name: ETCD_LOG_LEVEL
              value: {{ .Values.logLevel }}
            {{- if .Values.tls.enabled }}
            {{- range $prefix, $role := dict "ETCD" "server" "ETCD_PEER" "peer" }}
            - name: {{ $prefix }}_CERT_FILE
              value: /etc/etcd/{{ $role }}/tls.crt
            - name: {{ $prefix }}_KEY_FILE
              value: /etc/etcd/{{ $role }}/tls.key
            - name: {{ $prefix }}_TRUSTED_CA_FILE
              value: /etc/etcd/{{ $role }}/ca.crt
            - name: {{ $prefix }}_CLIENT_CERT_AUTH
              value: "true"
            {{- end }}
            {{- if not (toJson .Values.extraEnvVars | contains "ETCD_PEER_CERT_ALLOWED_") }}
            # The members share a certificate with this name. Clients of the same CA do not have it.
            - name: ETCD_PEER_CERT_ALLOWED_HOSTNAME
              value: {{ $name }}-0.{{ $name }}-peers.$(POD_NAMESPACE).svc
            {{- end }}
            {{- end }}
            {{- if $backup }}
            - name: ETCD_BACKUP_URL
              value: {{ quote $backup.url }}
            - name: ETCD_BACKUP_RETENTION
              value: {{ quote $backup.retention }}
            {{- end }}
            {{- if $backup.keySecret }}
            - name: ETCD_BACKUP_KEY_FILE
              value: /etc/etcd/backup/backup.key
            {{- end }}
            # For `kubectl exec POD -- etcdctl`.
            - name: ETCDCTL_ENDPOINTS
              value: $(ETCD_ADVERTISE_CLIENT_URLS)
            {{- with include "etcd.credentials" (list . "server") }}{{ trim . | nindent 12 }}{{ end }}
            {{- with .Values.extraEnvVars }}{{ toYaml . | nindent 12 }}{{ end }}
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- if $backup.keySecret }}
            - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - {name: server-tls, mountPath: /etc/etcd/server, readOnly: true}
            - {name: peer-tls, mountPath: /etc/etcd/peer, readOnly: true}
            {{- end }}
      {{- if or .Values.tls.enabled $backup.keySecret (not .Values.persistence.enabled) }}
      volumes:
      {{- end }}
        {{- with $backup.keySecret }}
        - {name: backup-key, secret: {secretName: {{ quote . }}, defaultMode: 288}}
        {{- end }}
        {{- if .Values.tls.enabled }}
        {{- include "etcd.tlsVolume" (list . "server") | nindent 8 }}
        {{- include "etcd.tlsVolume" (list . "peer") | nindent 8 }}
        {{- end }}
  {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: {{ $set }}
      spec: {{- include "etcd.claim" .Values.persistence | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}
