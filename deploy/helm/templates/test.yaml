{{- $name := include "etcd.name" . -}}
{{- $endpoints := list -}}
{{- range $suffix, $count := dict "" .Values.replicaCount "-replica" (.Values.readReplicas | default 0) -}}
{{- range until (int $count) -}}
{{- $host := printf "%s%s-%d.%s" $name $suffix . (include "etcd.domain" (list $ $suffix)) -}}
{{- $endpoints = append $endpoints (printf "%s://%s:2379" (include "etcd.scheme" (list $ "server")) $host) -}}
{{- end -}}
{{- end -}}
# `helm test`: each member that the values ask for serves a linearizable read, and no alarm is raised.
apiVersion: batch/v1
kind: Job
{{ include "etcd.metadata" (list . "-test") }}
  annotations:
    helm.sh/hook: test
spec:
  backoffLimit: 2
  {{- include "etcd.job" (list . (join "," $endpoints) (list "endpoint" "health")) | nindent 2 }}
