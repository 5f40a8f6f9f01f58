# Create the secrets etcd-server-tls and etcd-peer-tls yourself, as deploy/README.md describes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcd
resources:
  - ../../base
components:
  - ../../components/tls
