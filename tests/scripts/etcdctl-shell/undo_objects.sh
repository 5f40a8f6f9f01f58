# shellcheck shell=bash source=/dev/null
source "${BASH_ENV%/*}/kube_objects.sh"
# back [FLAG...]: takes all keys back to the revision `before`.
# shellcheck disable=SC2120  # `prints` passes the flags.
back() { fails etcdctl undo --prefix '' --to-revision "$before" --yes "$@"; }
# written_since REVISION: prints the revision and the key of each later change.
written_since() { etcdctl history --prefix '' --rev $(($1 + 1)) | awk -F ', ' '{print $1, $6}'; }

# Each object has its own revision, after what it depends on. Other keys share one.
object a.io/widgets/prod/part a.io/v1 Widget "$(owned part web)"
object deployments/prod/web apps/v1 Deployment '"uid":"web"'
object namespaces/prod v1 Namespace
printf 'k8s\0' | etcdctl put /registry/secrets/prod/db
etcdctl put /app/a '{"kind":"no object"}'
etcdctl put /app/b 2
etcdctl export --prefix / >all
etcdctl del --prefix /
etcdctl undo --revision 8 --yes
diff - <(written_since 8) <<'END'
9 /app/a
9 /app/b
10 /registry/namespaces/prod
11 /registry/secrets/prod/db
12 /registry/deployments/prod/web
13 /registry/a.io/widgets/prod/part
END
etcdctl del --prefix /
etcdctl import all --yes
[[ $(revision) = 19 ]]

# So has each deletion, and none skips finalizers. Kubernetes' own keys and its locks stay.
object ranges/servicenodeports v1 RangeAllocation '' '"data":"old"'
object leases/prod/lock coordination.k8s.io/v1 Lease '' '"spec":"old"'
before=$(revision)
object ranges/servicenodeports v1 RangeAllocation '' '"data":"new"'
object leases/prod/lock coordination.k8s.io/v1 Lease '' '"spec":"new"'
etcdctl put compact_rev_key 5
object namespaces/new v1 Namespace
object apiextensions.k8s.io/customresourcedefinitions/widgets.a.io apiextensions.k8s.io/v1 CustomResourceDefinition
object 'a.io/widgets/prod/held;' a.io/v1 Widget '"finalizers":["f"]'
etcdctl put /registry/configmaps/prod/hidden k8s:enc:aescbc:v1:k:cipher
object pods/prod/a v1 Pod
object pods/prod/b v1 Pod
start=$(revision)
# shellcheck disable=SC2119
back >output
diff - <(grep kubectl\ delete\  output) <<'END'
  kubectl delete 'widgets.a.io/held;' -n prod
  kubectl delete customresourcedefinition/widgets.a.io
  kubectl delete configmap/hidden -n prod
  kubectl delete namespace/new
END
prints '2 written.*4 of 9 keys were left.*exit 1' cat output
[[ $(revision) = $((start + 2)) ]]
prints '1 written.*3 of 7 keys were left' back --force
absent configmaps/prod/hidden
prints '1 written' back --force --with-leases
prints old value leases/prod/lock
prints new value ranges/servicenodeports
prints 5 etcdctl get compact_rev_key
remove namespaces/new 'a.io/widgets/prod/held;' apiextensions.k8s.io/customresourcedefinitions/widgets.a.io

# An object that is terminating counts as deleted.
before=$(revision)
object namespaces/prod v1 Namespace "$MARK"
object deployments/prod/web apps/v1 Deployment '"uid":"web"' '"spec":"changed"'
prints 'overwrite, /registry/namespaces/prod.  +metadata:.  -   deletionTimestamp.*1 written' back --only-deleted --diff
prints changed value deployments/prod/web

# A value must be encrypted as another one of its resource is.
etcdctl put /registry/secrets/prod/old k8s:enc:aescbc:v1:old:cipher
before=$(revision)
remove secrets/prod/old secrets/prod/db
etcdctl put /registry/secrets/other/new k8s:enc:aescbc:v1:new:cipher
prints 'nothing was written: .*prod/db" is not encrypted.*; .*prod/old" is encrypted with the key "old".*--force' back --only-deleted
prints 'nothing was written: .*prod/db" is not encrypted' fails etcdctl import all --yes
etcdctl put /registry/secrets/other/plain $'k8s:enc:aescbc:v1:old:cipher'
prints '^[^;]*$' back --only-deleted
prints '2 written' back --only-deleted --force
etcdctl export --prefix /registry/secrets/other/ >secrets
prints 'nothing was written: .*bound to its name' fails etcdctl import secrets --dest-prefix /registry/secrets/copy/ --yes
etcdctl del --prefix /registry/secrets/
etcdctl import secrets --dest-prefix /registry/secrets/other/ --yes

# No two Services share an address. Under another prefix, they are another cluster's.
service() { object "services/specs/$1" v1 Service '' "\"spec\":{\"clusterIP\":\"$2\",\"ports\":[{\"nodePort\":$3}]}"; }
reserve() { object "ipaddresses/$2" networking.k8s.io/v1 IPAddress '' "\"spec\":{\"parentRef\":{\"namespace\":\"${1%/*}\",\"name\":\"${1#*/}\"}}"; }
for n in 1 2 3; do
    service prod/s$n 10.0.0.$n 3000$n
    reserve prod/s$n 10.0.0.$n
done
before=$(revision)
etcdctl snapshot save before.db
remove services/specs/prod/s{1,2,3} ipaddresses/10.0.0.{1,2,3}
service other/ip 10.0.0.1 30009
reserve other/ip 10.0.0.1
service other/port 10.0.0.9 30002
PREFIX=/tenant service other/any 10.0.0.3 30003
services() { fails etcdctl undo --match '/registry/services/*/prod/*' --yes "$@"; }
prints 's1 -n prod would share the cluster IP 10.0.0.1 with service/ip -n other.*s2 -n prod would share the node port 30002.*exit 1' \
    services --to-revision "$before"
absent services/specs/prod/s3
for source in --to-revision="$before" --from-snapshot=before.db; do
    remove services/specs/prod/s3 ipaddresses/10.0.0.3
    prints 'node port 30003 is not reserved.*2 written.*2 of 4 keys were left' services "$source" --force
    prints '"s3"' value ipaddresses/10.0.0.3
done
prints 'leave \(address is taken\), /registry/ipaddresses/10.0.0.1' fails etcdctl undo /registry/ipaddresses/10.0.0.1 --to-revision "$before" --yes
prints '"ip"' value ipaddresses/10.0.0.1

# The API server may create an IPAddress first.
remove services/specs/prod/s3 ipaddresses/10.0.0.3
mkfifo answer
etcdctl undo /registry/services/specs/prod/s3 --to-revision "$before" <answer &>output &
exec 3>answer
await grep -F '[y/N]' output
reserve prod/s3 10.0.0.3
echo y >&3
wait $!
prints 'restored by Kubernetes.*1 written' cat output

# A plan that deletes the other Service frees its address first.
prints '0 to leave' back --match '/registry/services/*' --match '/registry/ipaddresses/*'
prints '"s1"' value ipaddresses/10.0.0.1
absent services/specs/other/ip
