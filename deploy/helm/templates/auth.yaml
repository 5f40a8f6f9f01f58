{{- $applications := include "etcd.applications" . }}
{{- $limits := "" }}
{{- with .Values.limits }}
{{- if not (and (include "etcd.hasSecret" (list $ "client")) $.Values.auth.enabled) }}
{{- fail "limits need tls.enabled with client certificates, and auth.enabled" }}
{{- end }}
{{- $limits = toJson . }}
{{- end }}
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
{{- $arguments := ternary (list "--enable") list .Values.auth.setupJob }}
{{- if include "etcd.hasSecret" (list . "client") }}
{{- $arguments = append $arguments "--applications=$(APPLICATIONS)" }}
---
# It is there without applications too, so that the job deletes the role of the last one.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-applications") }}
data:
  APPLICATIONS: {{ quote $applications }}
  {{- with $limits }}
  {{- $arguments = append $arguments "--limits=$(LIMITS)" }}
  LIMITS: {{ quote . }}
  {{- end }}
{{- end }}
{{- if $arguments }}
{{- $spec := include "etcd.job" (list . "OnFailure" (dict "etcdctl" (concat (list (include "etcd.clientUrl" .) "auth" "setup") $arguments))) }}
---
# A job cannot be changed, so each task has its own name.
apiVersion: batch/v1
kind: Job
{{ include "etcd.metadata" (list . (print "-auth-" (print $spec $applications $limits | sha256sum | trunc 8))) }}
  annotations:
    helm.sh/hook: post-install,post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It fails until a member is ready.
  backoffLimit: 10
  {{- $spec | nindent 2 }}
{{- end }}
{{- end }}
