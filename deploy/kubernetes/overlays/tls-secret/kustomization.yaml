# Three members with TLS. Create their secrets yourself, as deploy/manual/helm-chart.md describes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../namespace
  - etcd.yaml
