# The chart's members run on a real node. This scenario is short, since the extended tier runs it.
source $CHECK/scripts/control_plane.sh

helm install etcd deploy/helm
intact 3
