# shellcheck shell=bash source=/dev/null
source "${BASH_ENV%/*}/kube_objects.sh"
undo() { fails etcdctl kube undo "$@"; }
volume() { object "persistentvolumes/$1" v1 PersistentVolume '' "\"spec\":{\"claimRef\":{\"namespace\":\"prod\",\"name\":\"$1\",\"uid\":\"$1\"}},\"status\":{\"phase\":\"$2\"}"; }
lease() { object leases/kube-system/kube-controller-manager coordination.k8s.io/v1 Lease '' "\"spec\":{\"leaseDurationSeconds\":$1}"; }

object namespaces/prod v1 Namespace
object namespaces/prod-eu v1 Namespace
object deployments/prod/web apps/v1 Deployment '"uid":"web"'
object pods/prod/web-1 v1 Pod "$(owned pod web)"
object configmaps/prod/earlier v1 ConfigMap
object configmaps/prod-eu/prod v1 ConfigMap
for name in kept erased; do
    object persistentvolumeclaims/prod/$name v1 PersistentVolumeClaim "\"uid\":\"$name\""
    volume $name Bound
done
prints 'has no deletion of namespace/prod.*exit 1' undo ns/prod
prints 'name one object.*exit 128' undo deploy -n prod
prints 'needs --to.*exit 128' undo -n prod --manager helm
prints 'needs a type, -n or -A.*exit 128' undo --manager helm --to 1m

remove configmaps/prod/earlier
object namespaces/prod v1 Namespace "$MARK"
remove deployments/prod/web pods/prod/web-1 configmaps/prod-eu/prod persistentvolumeclaims/prod/{kept,erased} persistentvolumes/erased
volume kept Released
object namespaces/prod v1 Namespace "$MARK" '"status":"waiting"'
prints 'First run .etcdctl kube undo namespace/prod..*exit 1' undo deploy/web -n prod --yes
diff - <(etcdctl kube undo ns/prod --dry-run 2>notes) <<'END'
restore, /registry/deployments/prod/web
overwrite, /registry/namespaces/prod
restore, /registry/persistentvolumeclaims/prod/erased
restore, /registry/persistentvolumeclaims/prod/kept
overwrite, /registry/persistentvolumes/kept
restore, /registry/pods/prod/web-1
4 to restore, 2 to overwrite, 0 to delete, 0 to leave
0 written
END
prints 'began at revision 13.*persistentvolume/erased, the volume of persistentvolumeclaim/erased -n prod, is deleted' cat notes

# The controllers must be stopped.
prints 'operators stopped\? .*nothing was written' undo ns/prod <<<n
lease 300
undo ns/prod --yes >output &
await grep Waiting output
lease 300
wait $!
prints 'is renewing its Lease.*exit 1' cat output
lease 1
prints '6 written.To undo this: .*etcdctl undo --revision [-0-9]+ --prefix /registry/.Start kube-controller-manager' undo ns/prod <<<y
[[ $(value namespaces/prod) != *deletion* ]]
absent configmaps/prod/earlier
prints Bound value persistentvolumes/kept

# A second run needs --force, and only adds what is missing.
remove pods/prod/web-1
prints 'exists again.*--force' undo ns/prod --yes
prints '1 written' undo ns/prod --yes --force

# A definition brings back its objects in the namespaces that exist, and what those owned.
definition=apiextensions.k8s.io/customresourcedefinitions/widgets.a.io
object $definition apiextensions.k8s.io/v1 CustomResourceDefinition '' '"spec":{"group":"a.io","names":{"kind":"Widget","plural":"widgets"}}'
object a.io/widgets/prod/w a.io/v1 Widget '"uid":"w"'
object a.io/widgets/gone/w a.io/v1 Widget
object configmaps/prod/part v1 ConfigMap "$(owned part w)"
remove $definition a.io/widgets/{prod,gone}/w configmaps/prod/part pods/prod/web-1
prints 'namespace gone is deleted.*3 written' undo crd/widgets.a.io --yes
exists configmaps/prod/part
remove a.io/widgets/prod/w
prints '1 written' undo widget/w -n prod --yes

# Only the objects of one manager go back.
config() { object "configmaps/prod/$1" v1 ConfigMap "$(managed "$2" "$(revision)" "${4:-}")" "\"data\":\"$3\""; }
for name in own shared foreign deleted; do config $name helm old; done
object pods/prod/web-2 v1 Pod "$(owned pod web)"
before=$(revision)
config own helm new
config own controller newer status
config created helm new
config shared helm new
config shared kubectl newer
config foreign kubectl new
remove configmaps/prod/deleted pods/prod/web-2
undo -n prod --manager helm --to-revision "$before" --yes >output
prints 'overwrite, /registry/configmaps/prod/own.  - data: newer.  \+ data: old.leave \(changed meanwhile\), /registry/configmaps/prod/shared' cat output
prints 'configmap/deleted -n prod is left out.*2 written.*1 of 3 keys were left' cat output
[[ $(cat output) != *web-2* ]]
absent configmaps/prod/created
prints '"new"' value configmaps/prod/foreign
prints '1 written' undo cm/shared -n prod --to-revision "$before" --yes
prints '"old"' value configmaps/prod/shared

# The start of the deletion must be known.
object namespaces/prod v1 Namespace "$MARK"
object pods/prod-eu/any v1 Pod
etcdctl compaction "$(revision)"
remove namespaces/prod
prints 'no value of namespace/prod from before its deletion.*exit 1' undo ns/prod --yes
