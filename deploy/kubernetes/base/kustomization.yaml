# A three-member cluster. Change the namespace, image or sizes in your own overlay.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: etcd
labels:
  - pairs:
      app.kubernetes.io/name: etcd
    # Selectors are explicit: kustomize would also add the label to selectors that match other pods.
    includeSelectors: false
    includeTemplates: true
resources:
  - namespace.yaml
  - serviceaccount.yaml
  - services.yaml
  - statefulset.yaml
  - poddisruptionbudget.yaml
  - networkpolicy.yaml
images:
  - name: etcd-rust
    newTag: 3.7.1-0.1.0
