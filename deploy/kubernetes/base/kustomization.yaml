# Three members without TLS or authentication, rendered with `insecure: true`. Whoever reaches their
# ports can read and change all data. Only the NetworkPolicy keeps other pods out.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../namespace
  - etcd.yaml
