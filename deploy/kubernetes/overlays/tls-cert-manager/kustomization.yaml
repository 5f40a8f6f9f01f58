# Adds certificates that cert-manager issues and renews.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../tls-secret
  - etcd.yaml
