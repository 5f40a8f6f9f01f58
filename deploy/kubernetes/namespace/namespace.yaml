apiVersion: v1
kind: Namespace
metadata:
  name: etcd
  labels:
    # The pods meet the strictest Pod Security Standard. Enforce it for the entire namespace.
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
