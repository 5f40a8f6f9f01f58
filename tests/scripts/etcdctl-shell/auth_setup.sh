root() { ETCDCTL_USER=root ETCDCTL_PASSWORD='two words' etcdctl "$@"; }
client() { at "$TLS_URL" --cacert "$CA" --cert "$CERT" --key "$KEY" "$@"; }
denied() { prints 'permission denied' fails client "$@"; }

prints 'needs the user root' fails etcdctl auth setup --enable
prints 'called "root"' fails root auth setup --applications '{"root": {}}'
prints 'neither read nor' fails root auth setup --applications '{"etcd client": {"write": []}}'
etcdctl role add other

first='{"etcd client": {"read": ["a/", "b/"], "readWrite": ["b/"]}}'
root auth setup --enable --applications "$first"
status=$(root auth status)
root auth setup --enable --applications "$first"
[[ $(root auth status) = "$status" ]]
client get a/1
client put b/1 value
denied put a/1 value
denied get c
denied user list

prints 'belongs to the chart' fails root tenant delete 'etcd client' --yes

# The job cannot ask, so its doubts are warnings, and only when the values change.
shared='{"etcd client": {"readWrite": ["b/"]}, "standby": {"readWrite": ["b/"]}}'
[[ $(root auth setup --applications "$shared" 2>&1) = *'Warning: user standby gets write access to b/'* ]]
[[ -z $(root auth setup --applications "$shared" 2>&1) ]]

root auth setup --applications '{"etcd client": {"read": ["b/"]}}'
client get b/1
denied put b/1 value
denied get a/1

root tenant apply - <<< '{users: {team: {read: [t/]}}, prefixes: {b/: {max-bytes: 1000}}}'
prints 'belong in' fails root auth setup --limits '{"users": {"team": {"read": []}}}'
root auth setup --applications '{}' --limits '{"prefixes": {"b/": {"max-keys": 1}}}'
prints '"max-keys":1,"max-bytes":1000' root tenant list -w json
denied get b/1
[[ $(root role list | xargs) = 'etcdctl-tenant/team other root' ]]
