# The members never call the Kubernetes API, so no token is mounted.
apiVersion: v1
kind: ServiceAccount
{{ include "etcd.metadata" (list . "") }}
automountServiceAccountToken: false
