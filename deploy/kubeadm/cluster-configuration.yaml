# The part of kubeadm's configuration that makes a new control plane run etcd-rust:
#     kubeadm init --config cluster-configuration.yaml
# kubeadm takes IMAGE_REPOSITORY/etcd:IMAGE_TAG, so the image has to be pushed under that name.
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
etcd:
  local:
    imageRepository: registry.example.com/etcd-rust
    imageTag: 3.7.5-0.3.0
