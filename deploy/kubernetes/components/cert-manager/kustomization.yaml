# cert-manager issues and renews the two secrets that the tls component mounts, and one for clients.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components:
  - ../tls
resources:
  - issuers.yaml
  - certificates.yaml
