# Members with certificates from cert-manager, monitored through the Prometheus Operator.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcd
resources:
  - ../../base
components:
  - ../../components/cert-manager
  - ../../../monitoring
