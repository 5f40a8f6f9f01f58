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

{{/* Takes the root context and server or peer. Returns none, auto, server or mutual. */}}
{{- define "etcd.tlsMode" -}}
{{- $tls := (first .).Values.tls -}}
{{ ternary (get $tls (ternary "peers" "clients" (eq (last .) "peer")) | default "mutual") "none" $tls.enabled }}
{{- end -}}

{{/* Takes the same, or client. Returns true if the pods mount a secret for that role, and else nothing. */}}
{{- define "etcd.hasSecret" -}}
{{- $mode := include "etcd.tlsMode" . -}}
{{ if or (eq $mode "mutual") (and (eq $mode "server") (ne (last .) "client")) }}true{{ end }}
{{- end -}}

{{/* Takes the same. */}}
{{- define "etcd.scheme" -}}
{{ ternary "http" "https" (eq (include "etcd.tlsMode" .) "none") }}
{{- end -}}

{{/* Takes the same, and cert, key or ca. */}}
{{- define "etcd.tlsFile" -}}
{{- $files := merge (dict) ((first .).Values.tls.secretKeys | default dict) (dict "cert" "tls.crt" "key" "tls.key" "ca" "ca.crt") -}}
/etc/etcd/{{ index . 1 }}/{{ get $files (last .) }}
{{- end -}}

{{/* The headless Service of a StatefulSet. Takes the root context and the StatefulSet's suffix. */}}
{{- define "etcd.headless" -}}
{{ include "etcd.name" (first .) }}{{ last . }}-{{ ((first .).Values.peers).serviceSuffix | default "peers" }}
{{- end -}}

{{/* The DNS domain of a StatefulSet's pods. Takes the same, and optionally a text for the namespace. */}}
{{- define "etcd.domain" -}}
{{- $root := first . -}}
{{ include "etcd.headless" (slice . 0 2) }}.{{ ternary (last .) $root.Release.Namespace (eq (len .) 3) }}.svc
{{- if ($root.Values.peers).fullyQualified }}.{{ $root.Values.clusterDomain }}{{ end }}
{{- end -}}

{{/* Takes the root context and a voter's ordinal. */}}
{{- define "etcd.peerUrl" -}}
{{- $root := first . -}}
{{ include "etcd.scheme" (list $root "peer") }}://{{ include "etcd.name" $root }}-{{ last . }}.{{ include "etcd.domain" (list $root "") }}:2380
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

{{- define "etcd.authSecret" -}}
{{ .Values.auth.existingSecret | default (print (include "etcd.name" .) "-auth") }}
{{- end -}}

{{/* The variables with which etcdctl authenticates. Takes the root context and server or client. */}}
{{- define "etcd.credentials" -}}
{{- $root := first . -}}
{{- $mode := include "etcd.tlsMode" . -}}
{{- if eq $mode "mutual" }}
- name: ETCDCTL_CACERT
  value: {{ include "etcd.tlsFile" (append . "ca") }}
- name: ETCDCTL_CERT
  value: {{ include "etcd.tlsFile" (append . "cert") }}
- name: ETCDCTL_KEY
  value: {{ include "etcd.tlsFile" (append . "key") }}
{{- else if ne $mode "none" }}
# There is no CA to check the members against.
- name: ETCDCTL_INSECURE_SKIP_TLS_VERIFY
  value: "true"
{{- end }}
{{- if $root.Values.auth.enabled }}
- name: ETCDCTL_USER
  value: root
- name: ETCDCTL_PASSWORD
  valueFrom:
    secretKeyRef:
      name: {{ include "etcd.authSecret" $root }}
      key: {{ $root.Values.auth.existingSecretPasswordKey | quote }}
{{- end }}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "etcd.pod" -}}
serviceAccountName: {{ include "etcd.name" . }}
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

{{/* The URL of the Service for clients. */}}
{{- define "etcd.clientUrl" -}}
{{ include "etcd.scheme" (list . "server") }}://{{ include "etcd.name" . }}.{{ .Release.Namespace }}.svc
{{- if (.Values.peers).fullyQualified }}.{{ .Values.clusterDomain }}{{ end }}:2379
{{- end -}}

{{/* The fields of a job's container that runs etcdctl. Takes the root context and the endpoints. */}}
{{- define "etcd.client" -}}
{{- $root := first . -}}
{{ include "etcd.container" $root }}
resources: {{- toYaml $root.Values.jobResources | nindent 2 }}
env:
  - name: ETCDCTL_ENDPOINTS
    value: {{ last . }}
  {{- with include "etcd.credentials" (list $root "client") }}{{ trim . | nindent 2 }}{{ end }}
{{- end -}}

{{/*
The spec of a job that runs etcdctl until it succeeds. Takes the root context, the endpoints and the arguments.
A finished job deletes itself, so that applying the manifests again runs it again.
*/}}
{{- define "etcd.job" -}}
{{- $root := first . -}}
{{- $name := include "etcd.name" $root -}}
{{- $hasSecret := include "etcd.hasSecret" (list $root "client") -}}
ttlSecondsAfterFinished: 60
template:
  metadata:
    labels:
      {{ $name }}-client: "true"
  spec:
    {{- include "etcd.pod" $root | nindent 4 }}
    restartPolicy: OnFailure
    containers:
      - name: etcdctl
        command: [/usr/local/bin/etcdctl, --command-timeout=30s, --dial-timeout=30s]
        args: {{ last . | toJson }}
        envFrom:
          - configMapRef: {name: {{ $name }}-applications, optional: true}
        {{- include "etcd.client" (slice . 0 2) | nindent 8 }}
        {{- if $hasSecret }}
        volumeMounts:
          - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
    volumes: {{- include "etcd.tlsVolume" (list $root "client") | nindent 6 }}
        {{- end }}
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
{{- if and $applications (not (and (include "etcd.hasSecret" (list . "client")) .Values.auth.enabled)) -}}
{{- fail "applications need tls.enabled with client certificates, and auth.enabled" -}}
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
