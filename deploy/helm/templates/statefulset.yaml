{{- $name := include "etcd.name" . -}}
{{- $backup := include "etcd.backup" . | fromYaml -}}
{{- $peerScheme := include "etcd.scheme" (list . "peer") -}}
{{- $clientScheme := include "etcd.scheme" (list . "server") -}}
{{- $grace := .Values.terminationGracePeriodSeconds | default 300 | int64 -}}
{{- $secrets := list -}}
{{- range list "server" "peer" }}{{ if include "etcd.hasSecret" (list $ .) }}{{ $secrets = append $secrets . }}{{ end }}{{ end -}}
{{- range $suffix := include "etcd.sets" . | fromJsonArray }}
{{- $set := print $name $suffix }}
{{- $host := print "$(ETCD_NAME)." (include "etcd.domain" (list $ $suffix "$(POD_NAMESPACE)")) }}
{{- $selector := include "etcd.podSelector" (list $ $suffix) }}
{{- with $ }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "etcd.metadata" (list . $suffix) }}
spec:
  serviceName: {{ include "etcd.headless" (list . $suffix) }}
  replicas: {{ if $suffix }}{{ .Values.readReplicas }}{{ else }}{{ .Values.replicaCount }}{{ end }}
  # This cannot change. A StatefulSet takes only the pods that have its name.
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ $set }}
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
      labels: {{- include "etcd.labels" (list . (dict "app.kubernetes.io/name" $set "etcd-rust/statefulset" $set) .Values.podLabels) | nindent 8 }}
      annotations: {{- merge (dict "kubectl.kubernetes.io/default-container" "etcd") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      automountServiceAccountToken: true
      # A deleted pod keeps its member running while the cluster needs it. Otherwise it ends in seconds.
      terminationGracePeriodSeconds: {{ $grace }}
      {{- $affinity := .Values.affinity | default dict }}
      affinity:
        {{- with $affinity }}{{ toYaml . | nindent 8 }}{{ end }}
        {{- if not (hasKey $affinity "podAntiAffinity") }}
        podAntiAffinity:
          {{- if eq .Values.podAntiAffinityPreset "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {{- $selector | nindent 16 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{- $selector | nindent 18 }}
          {{- end }}
        {{- end }}
      topologySpreadConstraints:
        {{- $zones := dict "maxSkew" 1 "topologyKey" "topology.kubernetes.io/zone" "whenUnsatisfiable" "ScheduleAnyway" }}
        {{- range .Values.topologySpreadConstraints | default (list $zones) }}
        - {{ toYaml . | indent 10 | trim }}
          {{- if not .labelSelector }}
          labelSelector: {{- $selector | nindent 12 }}
          {{- end }}
        {{- end }}
      {{- with .Values.sidecars }}
      # Unlike further containers, these run for as long as a deleted pod's member does.
      initContainers:
        {{- range . }}
        - {{ merge (dict "restartPolicy" "Always") . | toYaml | indent 10 | trim }}
        {{- end }}
      {{- end }}
      containers:
        - name: etcd
          # etcdctl runs the server, and adds and removes members as the StatefulSets grow and shrink.
          command:
            - /usr/local/bin/etcdctl
            - pod
            - --statefulset={{ $name }}
            - --domain={{ include "etcd.domain" (list . "" "$(POD_NAMESPACE)") }}
            - --replica-domain={{ include "etcd.domain" (list . "-replica" "$(POD_NAMESPACE)") }}
            {{- if .Values.auth.enabled }}
            - --password-file=/etc/etcd/root/password
            {{- end }}
            - --
            - /usr/local/bin/etcd
          {{- include "etcd.container" . | nindent 10 }}
          # The list of members is not in the pod template, so scaling outdates no pod.
          envFrom:
            - configMapRef:
                name: {{ $name }}-bootstrap
            - configMapRef:
                name: {{ $name }}-members
                optional: true
            {{- if .Values.persistence.enabled }}
            - configMapRef:
                name: {{ $name }}-served
                optional: true
            {{- end }}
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
            # For a deleted pod that cannot read the Kubernetes API.
            - name: POD_GRACE_SECONDS
              value: {{ quote $grace }}
            {{- if and .Values.auth.enabled .Values.auth.setupJob }}
            # No client reaches a member before authentication is on.
            - name: POD_ENABLES_AUTH
              value: "true"
            {{- end }}
            - name: ETCD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ETCD_DATA_DIR
              value: /var/lib/etcd/data
            - name: ETCD_LISTEN_PEER_URLS
              value: {{ $peerScheme }}://0.0.0.0:2380
            - name: ETCD_LISTEN_CLIENT_URLS
              value: {{ $clientScheme }}://0.0.0.0:2379
            # For the probes, the other pods and Prometheus. Plain HTTP even if the other listeners use TLS.
            - name: ETCD_LISTEN_METRICS_URLS
              value: http://0.0.0.0:2381
            - name: ETCD_INITIAL_ADVERTISE_PEER_URLS
              value: {{ $peerScheme }}://{{ $host }}:2380
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: {{ $clientScheme }}://{{ $host }}:2379
            - name: ETCD_INITIAL_CLUSTER_TOKEN
              value: {{ $name }}
            {{- if $suffix }}
            - name: ETCD_READ_REPLICA
              value: "true"
            # A replica never starts a cluster.
            - name: ETCD_INITIAL_CLUSTER_STATE
              value: existing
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
            {{- range $prefix, $role := dict "ETCD" "server" "ETCD_PEER" "peer" }}
            {{- $mode := include "etcd.tlsMode" (list $ $role) }}
            {{- if eq $mode "auto" }}
            - name: {{ $prefix }}_AUTO_TLS
              value: "true"
            {{- else if ne $mode "none" }}
            - name: {{ $prefix }}_CERT_FILE
              value: {{ include "etcd.tlsFile" (list $ $role "cert") }}
            - name: {{ $prefix }}_KEY_FILE
              value: {{ include "etcd.tlsFile" (list $ $role "key") }}
            {{- end }}
            {{- if eq $mode "mutual" }}
            - name: {{ $prefix }}_TRUSTED_CA_FILE
              value: {{ include "etcd.tlsFile" (list $ $role "ca") }}
            - name: {{ $prefix }}_CLIENT_CERT_AUTH
              value: "true"
            {{- end }}
            {{- end }}
            {{- if eq (include "etcd.tlsMode" (list . "peer")) "mutual" }}
            {{- if not (toJson .Values.extraEnvVars | contains "ETCD_PEER_CERT_ALLOWED_") }}
            # The members share a certificate with this name. Clients of the same CA do not have it.
            - name: ETCD_PEER_CERT_ALLOWED_HOSTNAME
              value: {{ $name }}-0.{{ include "etcd.domain" (list . "" "$(POD_NAMESPACE)") }}
            {{- end }}
            {{- end }}
            {{- if $backup }}
            - name: ETCD_BACKUP_URL
              value: {{ quote $backup.url }}
            - name: ETCD_BACKUP_RETENTION
              value: {{ quote $backup.retention }}
            - name: ETCD_BACKUP_KEY_FILE
              value: /etc/etcd/backup/backup.key
            {{- end }}
            # For etcdctl, also in `kubectl exec POD -- etcdctl`.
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
            {{- if $backup }}
            - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
            {{- end }}
            {{- range $secrets }}
            - {name: {{ . }}-tls, mountPath: /etc/etcd/{{ . }}, readOnly: true}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: root-password, mountPath: /etc/etcd/root, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      {{- if or $backup $secrets .Values.auth.enabled .Values.extraVolumes (not .Values.persistence.enabled) }}
      volumes:
      {{- end }}
        {{- if $backup }}
        - {name: backup-key, secret: {secretName: {{ quote $backup.keySecret }}, defaultMode: 288}}
        {{- end }}
        {{- range $secrets }}
        {{- include "etcd.tlsVolume" (list $ .) | nindent 8 }}
        {{- end }}
        {{- if .Values.auth.enabled }}
        - name: root-password
          secret:
            secretName: {{ include "etcd.authSecret" . }}
            items: [{key: {{ quote .Values.auth.existingSecretPasswordKey }}, path: password}]
            defaultMode: 288
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
  {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
        labels:
          app.kubernetes.io/name: {{ $set }}
      {{- $existing := lookup "apps/v1" "StatefulSet" .Release.Namespace $set | dig "spec" "volumeClaimTemplates" list | first }}
      spec: {{- include "etcd.claim" (list . .Values.persistence $existing) | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}
