{{- $applications := include "etcd.applications" . }}
{{- if .Values.auth.enabled }}
{{- $name := include "etcd.name" . }}
{{- if eq (empty .Values.auth.rootPassword) (empty .Values.auth.existingSecret) }}
{{- fail "auth.enabled needs either auth.rootPassword or auth.existingSecret" }}
{{- end }}
{{- with .Values.auth.rootPassword }}
---
apiVersion: v1
kind: Secret
{{ include "etcd.metadata" (list $ "-auth") }}
data:
  {{ quote $.Values.auth.existingSecretPasswordKey }}: {{ b64enc . | quote }}
{{- end }}
{{- $arguments := list }}
{{- if and .Release.IsInstall .Values.auth.setupJob }}
{{- $arguments = list "--enable" }}
{{- end }}
{{- if or (ne $applications "{}") (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-applications")) }}
{{- $arguments = append $arguments "--applications=$(APPLICATIONS)" }}
---
# It stays when the last application is removed, so that the job deletes that role too.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-applications") }}
data:
  APPLICATIONS: {{ quote $applications }}
{{- end }}
{{- if $arguments }}
---
apiVersion: batch/v1
kind: Job
{{ include "etcd.metadata" (list . "-auth") }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 10
  template:
    metadata:
      labels:
        {{ $name }}-client: "true"
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      # It fails until a member is ready.
      restartPolicy: OnFailure
      containers:
        - name: auth
          command: [/usr/local/bin/etcdctl, --command-timeout=30s, --dial-timeout=30s, auth, setup]
          args: {{ toJson $arguments }}
          envFrom:
            - configMapRef: {name: {{ $name }}-applications, optional: true}
          {{- include "etcd.client" . | nindent 10 }}
          {{- if .Values.tls.enabled }}
          volumeMounts:
            - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
          {{- end }}
      {{- if .Values.tls.enabled }}
      volumes: {{- include "etcd.tlsVolume" (list . "client") | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
