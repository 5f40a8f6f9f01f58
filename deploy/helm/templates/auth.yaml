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
{{- if .Values.auth.setupJob }}
---
apiVersion: batch/v1
kind: Job
{{ include "etcd.metadata" (list . "-auth") }}
  annotations:
    helm.sh/hook: post-install
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 10
  template:
    metadata:
      labels:
        {{ $name }}-client: "true"
    spec:
      {{- include "etcd.pod" . | nindent 6 }}
      # Repeats only the step that failed, for example because no member was ready yet.
      restartPolicy: OnFailure
      {{- $steps := dict "initContainers" (list "user" "add" "root" "--new-user-password=$(ETCDCTL_PASSWORD)") "containers" (list "auth" "enable") }}
      {{- range $field, $arguments := $steps }}
      {{ $field }}:
        - name: {{ first $arguments }}
          command: [/usr/local/bin/etcdctl, --command-timeout=30s]
          args: {{ toJson $arguments }}
          {{- include "etcd.client" $ | nindent 10 }}
          {{- if $.Values.tls.enabled }}
          volumeMounts:
            - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
          {{- end }}
      {{- end }}
      {{- if .Values.tls.enabled }}
      volumes: {{- include "etcd.tlsVolume" (list . "client") | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}
