state() { etcdctl tenant list -w json; }
keys() { etcdctl get / --prefix --keys-only | xargs; }

etcdctl tenant apply - --force <<END
users:
  shop: {read-write: [/shop/, /both/], read: [/mail/], max-leases: 5}
  mail: {read-write: [/mail/], read: [/shop/], max-watchers: 7}
  search: {read-write: [/both/search/]}
  tools: {read-write: [""]}
prefixes:
  /: {max-keys: 99}
  /both/: {max-keys: 1}
  /mail/: {max-keys: 2}
  /shop/: {max-keys: 3}
  /shop/carts/: {max-keys: 4}
END
etcdctl user add admin --no-password
etcdctl user grant-role admin root
for key in /both/1 /mail/1 /shop/1; do etcdctl put $key value; done

before=$(state)
prints 'does not exist' fails etcdctl tenant delete nobody --yes
prints 'is an administrator' fails etcdctl tenant delete admin --yes
prints 'shares /both/ with user search' fails etcdctl tenant delete shop --delete-keys --yes
prints 'shares all keys with' fails etcdctl tenant delete tools --delete-keys --yes
prints 'keys /mail/: delete 1.*Dry run' etcdctl tenant delete mail --delete-keys --dry-run
prints 'answer y' fails etcdctl tenant delete shop <<< n
[[ $(state) = "$before" ]]

prints 'keys /shop/: keep.*Deleted' etcdctl tenant delete shop <<< y
etcdctl tenant delete tools --yes
[[ $(keys) = '/both/1 /mail/1 /shop/1' && $(state) != *'"name":"shop"'* ]]
[[ $(state | grep -o '"max-keys":[0-9]*' | xargs) = 'max-keys:99 max-keys:1 max-keys:2' ]]

# A command that has failed after its first step can be repeated.
etcdctl user delete mail
etcdctl tenant delete mail --delete-keys --yes
[[ $(keys) = '/both/1 /shop/1' && $(state) != *mail* ]]
[[ $(etcdctl role list) = etcdctl-tenant/search ]]
