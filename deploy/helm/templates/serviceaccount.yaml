{{- $name := include "etcd.name" . -}}
{{- $pods := list -}}
{{- range until 7 }}{{ $pods = append $pods (printf "%s-%d" $name .) }}{{ end -}}
{{- range until 10 }}{{ $pods = append $pods (printf "%s-replica-%d" $name .) }}{{ end -}}
{{- $claims := list -}}
{{- range $pods }}{{ $claims = append $claims (print "data-" .) }}{{ end -}}
# Only the members' pods mount its token.
apiVersion: v1
kind: ServiceAccount
{{ include "etcd.metadata" (list . "") }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
---
# A pod reads these to tell a restart from scaling down, and a new cluster from one that is down. It changes nothing.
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
    resourceNames: [{{ join ", " $claims }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "etcd.metadata" (list . "") }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}
