{{- $name := include "etcd.name" . -}}
{{- $voters := include "etcd.podNames" (list . "") | fromJsonArray -}}
{{- $pods := concat $voters (include "etcd.podNames" (list . "-replica") | fromJsonArray) -}}
{{- if include "etcd.creates" .Values.serviceAccount -}}
# Only the members' pods and the test mount its token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "etcd.serviceAccount" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "etcd.labels" (list . (dict "app.kubernetes.io/name" $name)) | nindent 4 }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if include "etcd.creates" .Values.rbac }}
---
# A pod reads these to tell a restart from scaling down, and a new cluster from one that is down.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "etcd.metadata" (list . "") }}
rules:
  - apiGroups: [""]
    resources: [namespaces]
    resourceNames: [{{ quote .Release.Namespace }}]
    verbs: [get]
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [{{ $name }}, {{ $name }}-replica]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [{{ join ", " $pods }}]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    resourceNames: [data-{{ join ", data-" $pods }}]
    verbs: [get]
  # It evicts outdated pods that run no member. The disruption budget protects the others.
  - apiGroups: [""]
    resources: [pods/eviction]
    resourceNames: [{{ join ", " $voters }}]
    verbs: [create]
  # It notes that a cluster has served.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-served]
    verbs: [patch]
  # It says in one event what it waits for.
  - apiGroups: [""]
    resources: [events]
    resourceNames: [{{ join ".waiting, " $pods }}.waiting]
    verbs: [get, create, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "etcd.metadata" (list . "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "etcd.serviceAccount" . }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
