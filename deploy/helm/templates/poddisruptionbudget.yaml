# Allows one eviction at a time. An unready member does not count and may always be evicted.
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "etcd.metadata" (list . "") }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {{- include "etcd.podSelector" (list . "") | nindent 4 }}
