{{- define "etcd.name" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-etcd") (contains "etcd" .Release.Name)) -}}
{{- if gt (len $name) 30 -}}
{{- fail (printf "the name %s has more than 30 characters, too many for its jobs: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Takes the root context and the name's suffix. It ends with the labels, so more can follow. */}}
{{- define "etcd.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ include "etcd.name" $root }}{{ last . }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    app.kubernetes.io/name: {{ include "etcd.name" $root }}
{{- end -}}

{{- define "etcd.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end -}}

{{/* Takes the root context and server, peer or client. */}}
{{- define "etcd.tlsSecret" -}}
{{ get (first .).Values.tls (print (last .) "Secret") | default (printf "%s-%s-tls" (include "etcd.name" (first .)) (last .)) }}
{{- end -}}

{{/* Takes the same. */}}
{{- define "etcd.tlsVolume" -}}
- name: {{ last . }}-tls
  secret:
    secretName: {{ include "etcd.tlsSecret" . }}
    # 0440, for the pod's group.
    defaultMode: 288
{{- end -}}

{{/* The variables with which etcdctl authenticates. Takes the same. */}}
{{- define "etcd.credentials" -}}
{{- $root := first . -}}
{{- if $root.Values.tls.enabled }}
- name: ETCDCTL_CACERT
  value: /etc/etcd/{{ last . }}/ca.crt
- name: ETCDCTL_CERT
  value: /etc/etcd/{{ last . }}/tls.crt
- name: ETCDCTL_KEY
  value: /etc/etcd/{{ last . }}/tls.key
{{- end }}
{{- if $root.Values.auth.enabled }}
- name: ETCDCTL_USER
  value: root
- name: ETCDCTL_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ $root.Values.auth.existingSecret | default (print (include "etcd.name" $root) "-auth") }}
      key: {{ $root.Values.auth.existingSecretPasswordKey | quote }}
{{- end }}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "etcd.pod" -}}
serviceAccountName: {{ include "etcd.name" . }}
automountServiceAccountToken: false
# A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $field, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ dict $field $value | toYaml }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "etcd.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end -}}

{{/* The fields of a job's container that runs etcdctl. */}}
{{- define "etcd.client" -}}
{{ include "etcd.container" . }}
resources: {{- toYaml .Values.jobResources | nindent 2 }}
env:
  - name: ETCDCTL_ENDPOINTS
    value: {{ include "etcd.scheme" . }}://{{ include "etcd.name" . }}.{{ .Release.Namespace }}.svc:2379
  {{- with include "etcd.credentials" (list . "client") }}{{ trim . | nindent 2 }}{{ end }}
{{- end -}}

{{/* The spec of a claim. Takes values with a size and a storageClass. */}}
{{- define "etcd.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .storageClass }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end -}}

{{/* The applications as JSON, without those that were set to false. */}}
{{- define "etcd.applications" -}}
{{- $name := include "etcd.name" . -}}
{{- $applications := dict -}}
{{- range $application, $prefixes := .Values.applications -}}
{{- if has $application (list "root" (print $name "-server") (print $name "-peer")) -}}
{{- fail (printf "no application can be called %s: another certificate has that name" $application) -}}
{{- end -}}
{{- if kindIs "map" $prefixes }}{{ $_ := set $applications $application $prefixes }}{{ end -}}
{{- end -}}
{{- if and $applications (not (and .Values.tls.enabled .Values.auth.enabled)) -}}
{{- fail "applications need tls.enabled and auth.enabled" -}}
{{- end -}}
{{- toJson $applications -}}
{{- end -}}

{{/* The suffixes of the StatefulSets as JSON: the voters', and that of the read replicas if there are any. */}}
{{- define "etcd.sets" -}}
[""{{ if .Values.readReplicas }}, "-replica"{{ end }}]
{{- end -}}

{{/* Selects the pods of both. */}}
{{- define "etcd.members" -}}
{{- $name := include "etcd.name" . -}}
{{- if .Values.readReplicas -}}
matchExpressions:
  - {key: app.kubernetes.io/name, operator: In, values: [{{ $name }}, {{ $name }}-replica]}
{{- else -}}
matchLabels:
  app.kubernetes.io/name: {{ $name }}
{{- end -}}
{{- end -}}

{{/* The values of the backup; none if it is off. With --reuse-values of an earlier chart, the defaults are missing. */}}
{{- define "etcd.backup" -}}
{{- if (.Values.backup).url }}{{ merge (dict) .Values.backup (dict "retention" "14d" "egressPorts" (list 443)) | toYaml }}{{ end }}
{{- end }}
