{{- $name := include "etcd.name" . -}}
{{- $endpoints := list -}}
{{- range $suffix, $count := dict "" .Values.replicaCount "-replica" (.Values.readReplicas | default 0) -}}
{{- range until (int $count) -}}
{{- $host := printf "%s%s-%d.%s" $name $suffix . (include "etcd.domain" (list $ $suffix)) -}}
{{- $endpoints = append $endpoints (printf "%s://%s:2379" (include "etcd.scheme" (list $ "server")) $host) -}}
{{- end -}}
{{- end -}}
{{- $health := list (join "," $endpoints) "endpoint" "health" -}}
{{- $pods := list (first $endpoints) "pod" "--check" (print "--statefulset=" $name) -}}
# `helm test`: each member that the values ask for serves a linearizable read, no alarm is raised, no pod waits, and
# authentication is on if the values say so.
apiVersion: batch/v1
kind: Job
{{ include "etcd.metadata" (list . "-test") }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  {{- include "etcd.job" (list . "Never" (dict "etcdctl" $health "pods" $pods)) | nindent 2 }}
