# shellcheck shell=bash
root() { ETCDCTL_USER=root ETCDCTL_PASSWORD=root etcdctl "$@"; }
client() { at "$TLS_URL" --cacert "$CA" --cert "$CERT" --key "$KEY" "$@"; }
setup() { root auth setup --enable --applications "$@"; }

prints 'its only entry' fails setup '{"etcd client": {"keyspace": "/a/", "read": []}}'
applications='{"etcd client": {"keyspace": "/a/"}, "shop": {"read": ["/shop/"]}}'

# An application that has started before the job has written its keys without the prefix.
etcdctl put /shop/item value
client put early value
prints 'the key early was written while authentication is off' fails setup "$applications"
[[ $(client get early --print-value-only) = value ]]
client del early

setup "$applications" --limits '{"prefixes": {"/a/": {"max-keys": 1}}}'
status=$(root auth status)
setup "$applications"
[[ $(root auth status) = "$status" ]]
client put k value
prints 'max-keys 1' fails client put other value
root tenant apply - --prune --yes <<< '{}'

for changed in '{"etcd client": {"keyspace": "/b/"}}' '{"etcd client": {"read": ["/a/"]}}' '{}'; do
    prints 'job does not force' fails setup "$changed"
    [[ $(client get k --print-value-only) = value ]]
done
root tenant delete 'etcd client' --yes
setup '{}'
[[ $(root role list) = root && $(root get /a/k --print-value-only) = value ]]
