{{- define "etcd.name" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-etcd") (contains "etcd" .Release.Name)) -}}
{{- if gt (len $name) 30 -}}
{{- fail (printf "the name %s has more than 30 characters, too many for its jobs: set fullnameOverride" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Takes the root context, the name's suffix, and optionally further labels. */}}
{{- define "etcd.metadata" -}}
{{- $root := first . -}}
{{- $own := dict "app.kubernetes.io/name" (include "etcd.name" $root) -}}
metadata:
  name: {{ include "etcd.name" $root }}{{ index . 1 }}
  namespace: {{ $root.Release.Namespace | quote }}
  labels: {{- include "etcd.labels" (concat (list $root $own) (slice . 2)) | nindent 4 }}
{{- end -}}

{{/* Takes the root context and any maps of labels, of which earlier ones win. It adds commonLabels. */}}
{{- define "etcd.labels" -}}
{{- $labels := dict -}}
{{- range append (rest .) (first .).Values.commonLabels }}{{ $labels = merge $labels (. | default dict) }}{{ end -}}
{{- toYaml $labels -}}
{{- end -}}

{{/* The names that a StatefulSet's pods can have, as JSON. Takes the root context and the StatefulSet's suffix. */}}
{{- define "etcd.podNames" -}}
{{- $names := list -}}
{{- range until (ternary 7 10 (empty (last .))) -}}
{{- $names = append $names (printf "%s%s-%d" (include "etcd.name" (first $)) (last $) .) -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* Selects the pods of a StatefulSet. Takes the same. A change restarts them. Some network plugins ignore this label. */}}
{{- define "etcd.podSelector" -}}
matchExpressions:
  - key: statefulset.kubernetes.io/pod-name
    operator: In
    values: [{{ include "etcd.podNames" . | fromJsonArray | join ", " }}]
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

{{/* Takes the values rbac or serviceAccount, which may be missing with --reuse-values. Returns true or nothing. */}}
{{- define "etcd.creates" -}}
{{ if dig "create" true (. | default dict) }}true{{ end }}
{{- end -}}

{{- define "etcd.serviceAccount" -}}
{{- $default := ternary "default" (include "etcd.name" .) (empty (include "etcd.creates" .Values.serviceAccount)) -}}
{{ (.Values.serviceAccount).name | default $default | quote }}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "etcd.pod" -}}
serviceAccountName: {{ include "etcd.serviceAccount" . }}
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

{{/* The same for jobs. They run where the members may, since a job can be the first to mount a member's volume. */}}
{{- define "etcd.jobPod" -}}
{{ include "etcd.pod" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity:
  nodeAffinity: {{- toYaml . | nindent 4 }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "etcd.container" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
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
The spec of a job that runs etcdctl. Takes the root context, the restart policy and, by the containers' names, the
endpoints and the arguments. A finished job deletes itself, so that applying the manifests again runs it again.
*/}}
{{- define "etcd.job" -}}
{{- $root := first . -}}
{{- $name := include "etcd.name" $root -}}
{{- $hasSecret := include "etcd.hasSecret" (list $root "client") -}}
ttlSecondsAfterFinished: 60
template:
  metadata:
    labels: {{- include "etcd.labels" (list $root (dict (print $name "-client") "true")) | nindent 6 }}
  spec:
    {{- include "etcd.jobPod" $root | nindent 4 }}
    {{- if hasKey (last .) "pods" }}
    automountServiceAccountToken: true
    {{- end }}
    restartPolicy: {{ index . 1 }}
    containers:
      {{- range $container, $call := last . }}
      - name: {{ $container }}
        command: [/usr/local/bin/etcdctl, --command-timeout=30s, --dial-timeout=30s]
        args: {{ rest $call | toJson }}
        envFrom:
          - configMapRef: {name: {{ $name }}-applications, optional: true}
        {{- include "etcd.client" (list $root (first $call)) | nindent 8 }}
        {{- if $hasSecret }}
        volumeMounts:
          - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
        {{- end }}
      {{- end }}
    {{- if $hasSecret }}
    volumes: {{- include "etcd.tlsVolume" (list $root "client") | nindent 6 }}
    {{- end }}
{{- end -}}

{{/* The variables with which `etcdutl member restore` makes the first member's data in $(DIRECTORY), and compares them with its present ones. */}}
{{- define "etcd.restoreVariables" -}}
- {name: DIRECTORY, value: data}
- {name: ETCD_DATA_DIR, value: "/var/lib/etcd/$(DIRECTORY)"}
- {name: ETCD_NAME, value: {{ include "etcd.name" . }}-0}
- {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: {{ include "etcd.peerUrl" (list . 0) | quote }}}
- {name: RESTORE_MEMBER_DIR, value: /var/lib/etcd/data}
- {name: TMPDIR, value: /var/lib/etcd}
{{- end -}}

{{/*
The spec of a claim. Takes the root context, values with a size and a storageClass, and the claim or template that Helm
sees, if any. Its class cannot change, so it wins over the global one.
*/}}
{{- define "etcd.claim" -}}
{{- $global := (first .).Values.global | default dict -}}
{{- $class := $global.storageClass | default $global.defaultStorageClass -}}
{{- if and $class (last .) }}{{ $class = (last .).spec.storageClassName }}{{ end -}}
accessModes: [ReadWriteOnce]
{{- with (index . 1).storageClass | default $class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ (index . 1).size }}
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

{{/* The values of the backup; none if it is off. With --reuse-values, the defaults may be missing. */}}
{{- define "etcd.backup" -}}
{{- if (.Values.backup).url }}{{ merge (dict) .Values.backup (dict "retention" "14d" "egressPorts" (list 443)) | toYaml }}{{ end }}
{{- end }}
