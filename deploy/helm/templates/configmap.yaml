{{- $name := include "etcd.name" . -}}
{{- $members := list -}}
{{- range until (int .Values.replicaCount) -}}
{{- $members = append $members (printf "%s-%d=%s" $name . (include "etcd.peerUrl" (list $ .))) -}}
{{- end -}}
# The members that the values ask for. The ConfigMap {{ $name }}-members overrides it if it exists.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-bootstrap") }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $members }}
  ETCD_INITIAL_CLUSTER_STATE: new
