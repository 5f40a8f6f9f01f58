# Adds monitoring through the Prometheus Operator.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../tls-cert-manager
  - etcd.yaml
