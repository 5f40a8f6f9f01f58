# shellcheck shell=bash source=/dev/null
source "${BASH_ENV%/*}/kube_objects.sh"
masked() { etcdctl "$@" | sed -E 's/[-0-9]+T[0-9:.]+Z/TIME/'; }
web() { object deployments/prod/web apps/v1 Deployment "$(managed "$1" "$2")" "\"spec\":{\"paused\":false,\"pod\":{\"image\":\"$3\"}},\"status\":{\"ready\":$4}"; }

web helm 1 shop:1 0
web controller 2 shop:1 1
web night-deploy 3 shop:2 1
printf 'k8s\0\n\n\n\2v1\22\4Node\22\6\n\4\n\2n1' | etcdctl put /registry/minions/n1
object secrets/prod/db v1 Secret '"annotations":{"copy":"hunter2"}' '"data":{"password":"hunter2"}'
object secrets/prod/db v1 Secret '"annotations":{"copy":"hunter3"}' '"data":{"password":"hunter3"}'
etcdctl put /registry/secrets/prod/db k8s:enc:aescbc:v1:key1:cipher
object leases/prod/lock coordination.k8s.io/v1 Lease
object configmaps/prod-eu/prod v1 ConfigMap
object namespaces/prod v1 Namespace
object namespaces/prod v1 Namespace "$MARK"
etcdctl snapshot save before.db
remove deployments/prod/web

diff - <(masked kube history -n prod) <<'END'
2, TIME, helm, created, deployment/web -n prod
4, TIME, night-deploy, changed, deployment/web -n prod
    spec:
      pod:
  -     image: shop:1
  +     image: shop:2
6, TIME, -, created, secret/db -n prod
7, TIME, -, changed, secret/db -n prod
    data:
  -   password: (hidden)
  +   password: (hidden, changed)
    metadata:
      annotations:
  -     copy: (hidden)
  +     copy: (hidden, changed)
8, TIME, -, changed, secret/db -n prod
  - apiVersion: v1
  - data:
  -   password: (hidden)
  - kind: Secret
  - metadata:
  -   annotations:
  -     copy: (hidden)
  -   name: db
  + (encrypted with the key "key1" of aescbc:v1)
11, TIME, -, created, namespace/prod
12, TIME, -, terminating, namespace/prod
13, TIME, -, deleted, deployment/web -n prod
END
prints '^3, TIME, controller, changed.*ready: 0.*ready: 1' masked kube history deploy web -n prod --rev 3 --status
prints '^13, TIME, -, deleted, deployment/web -n prod$' masked kube history --deleted --since 1h
prints '^9, TIME, -, created, lease/lock -n prod$' masked kube history leases -A
prints 'no such change' fails etcdctl kube history deploy

prints '^3, .*# only the status.*4, .*# field manager night-deploy.*\+     image: shop:2' etcdctl history /registry/deployments/prod/web --rev 3 --diff
[[ $(etcdctl history --prefix /registry/secrets/ --diff) != *hunter* ]]
prints '\\x68\\x75\\x6e' etcdctl history --prefix /registry/secrets/ --diff --hex

cat > web.yaml <<'END'
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  resourceVersion: "4"
spec:
  paused: false
  pod:
    image: shop:2
status:
  ready: 1
END
time=$(etcdctl history /registry/minions/n1 | cut -d, -f2)
for source in --rev=12 "--at=${time# }" --from-snapshot=before.db; do
    etcdctl kube get deploy/web -n prod "$source" | diff web.yaml -
done
prints '^\{"apiVersion":"v1","items":\[\{"apiVersion":"v1","kind":"Node","metadata":\{"name":"n1","resourceVersion":"5"\}\}\],"kind":"List"' etcdctl kube get no -w json
prints 'nothing is stored at revision 13 .*/registry/deployments/prod/web.*exit 1' fails etcdctl kube get deploy/web -n prod
prints 'secret/db -n prod is encrypted with the key "key1".*exit 1' fails etcdctl kube get secrets -A
prints 'name a type.*exit 128' fails etcdctl kube get
prints 'name a type.*exit 128' fails etcdctl kube get /registry/minions/n1
prints 'needs one namespace.*exit 128' fails etcdctl kube get deploy/web -A

# Custom resources, under another prefix.
PREFIX=/kubernetes.io
for group in a.io b.io; do
    object "apiextensions.k8s.io/customresourcedefinitions/widgets.$group" apiextensions.k8s.io/v1 CustomResourceDefinition '' \
        "\"spec\":{\"group\":\"$group\",\"scope\":\"Namespaced\",\"names\":{\"kind\":\"Widget\",\"plural\":\"widgets\",\"shortNames\":[\"w${group%.io}\"]}}"
done
object a.io/widgets/default/small a.io/v1 Widget
prints 'name: small' etcdctl kube get wa/small --etcd-prefix kubernetes.io/
prints 'ambiguous: write "widgets.a.io" or "widgets.b.io"' fails etcdctl kube get widget --etcd-prefix $PREFIX
prints 'none of the 0 definitions below "/registry"' fails etcdctl kube get wa
start=$(($(revision) + 1))
remove a.io/widgets/default/small apiextensions.k8s.io/customresourcedefinitions/widgets.a.io
prints 'deleted, widgets.a.io/small -n default$' etcdctl kube history wa --etcd-prefix $PREFIX --rev $start

# Any JSON is indented, and keeps its numbers and strings.
etcdctl put plain '{"a":{"big":100000000000000000001,"text":"x,{\"","list":[]},"b":[1]}'
start=$(($(revision) + 1))
etcdctl put plain '{"a":{"big":100000000000000000002,"text":"x,{\"","list":[]},"b":[1]}'
diff - <(etcdctl history plain --rev $start --diff | tail -n +2) <<'END'
    {
      "a": {
  -     "big": 100000000000000000001,
  +     "big": 100000000000000000002,
END
etcdctl put plain '{ "a":{"big":100000000000000000002,"text":"x,{\"","list":[]},"b":[1]}'
prints '\+ \{ "a"' etcdctl history plain --rev $start --diff
