# shellcheck shell=bash source=/dev/null
source "${BASH_ENV%/*}/kube_objects.sh"
undo() { fails etcdctl kube undo "$@"; }
namespace() { object namespaces/prod v1 Namespace "\"uid\":\"prod\"${1:+,$1}"; }
claim() { object persistentvolumeclaims/prod/data v1 PersistentVolumeClaim "\"uid\":\"$1\",\"finalizers\":[\"f\"]"; }
volume() { object persistentvolumes/data v1 PersistentVolume '' "\"spec\":{\"claimRef\":{\"uid\":\"first\"}},\"status\":{\"phase\":\"$1\"}"; }
secret() { etcdctl put "/registry/secrets/prod/$1" "k8s:enc:aescbc:v1:k:$2"; }

namespace
claim first
volume Bound
object configmaps/prod/a v1 ConfigMap "$(managed kubectl-create 1)" '"data":"old"'
for name in held rotated; do secret $name old; done
before=$(revision)

# A time before the first write, and a field manager that has changed nothing.
prints "nothing was written: that time is before the cluster's first write" undo cm/a -n prod --to 1000h --yes
prints 'No change names the field manager "kubectl"' undo -n prod --manager kubectl --to-revision 2 --yes

# An object that was created anew.
remove configmaps/prod/a
prints 'nothing is stored.*kube history --deleted' fails etcdctl kube get cm/a -n prod
object configmaps/prod/a v1 ConfigMap '' '"data":"new"'
prints "configmap/a -n prod exists again.* --to-revision $before" undo cm/a -n prod --yes

# With --to, a namespace would come back empty.
namespace "$MARK"
remove persistentvolumeclaims/prod/data
volume Released
secret held terminating
prints 'nothing was written: namespace/prod .*without its objects.*exit 1' undo ns/prod --to-revision "$before" --yes

# An undo was interrupted after the claim, and before its volume and an encrypted Secret that hangs on a finalizer.
namespace
claim first
secret rotated new
prints 'overwrite, /registry/persistentvolumes/data.*2 written.*Start kube-controller-manager' undo ns/prod --yes --force
prints Bound value persistentvolumes/data
prints old value secrets/prod/held
prints new value secrets/prod/rotated
prints 'nothing to undo' undo ns/prod --yes --force

# To overwrite a claim with an earlier one of that name deletes it, and Kubernetes would erase its volume.
remove persistentvolumeclaims/prod/data
claim second
prints 'kubectl delete persistentvolumeclaim/data -n prod.*exit 1' undo pvc/data -n prod --to-revision "$before" --yes
prints second value persistentvolumeclaims/prod/data

# A user who may only use the ConfigMaps of one namespace.
object configmaps/prod/b v1 ConfigMap
remove configmaps/prod/b
deleted=$(revision)
etcdctl user add root:root
etcdctl user add ann:ann
etcdctl role add prod
etcdctl role grant-permission prod readwrite /registry/configmaps/prod/ --prefix
etcdctl user grant-role ann prod
etcdctl auth enable
export ETCDCTL_USER=ann:ann
prints 'permission denied: .*"/registry/".*.etcdctl undo.' undo cm/b -n prod --yes
prints '1 written' fails etcdctl undo --prefix /registry/configmaps/prod/ --revision "$deleted" --yes
remove configmaps/prod/{a,b}
prints 'cannot see how the values.*--force' fails etcdctl undo --prefix /registry/configmaps/prod/ --to-revision "$before" --yes
