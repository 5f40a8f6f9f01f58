root() { etcdctl --user root:secret "$@"; }
shop() { etcdctl --user "shop:$password" "$@"; }
apply() { root tenant apply - "${@:2}" <<< "$1"; }
json() { root tenant list -w json; }
watchers() { prints "\"name\":\"shop\"[^]]*[]][^]]*\"watchers\":$1}" json; }

mkdir teams
password='two words'
printf '\xef\xbb\xbf%s\r\n' "$password" > teams/shop.password
cat > teams/all.yaml <<END
users:
  shop: {read-write: [/shop/], read: [/shared/], password-file: shop.password, requests-per-second: 500, max-watchers: 1}
  mail: {read-write: [/mail/]}
prefixes:
  /shop/: {max-keys: 2, max-bytes: 1MiB}
  /mail/: {max-keys: 7}
END

# A fault anywhere in the file stops all changes, and so does a dry run.
for fault in 'read-writ: []' 'password-file: missing' 'read: [~]' 'max-keys: 1'; do
    prints 'nothing was changed' fails apply "{users: {a: {read: [a]}, z: {$fault}}, prefixes: {a: {max-keys: 1}}}"
done
prints 'all permissions' fails apply 'users: {root: {read: [a]}}'
prints 'set max-keys to 2.*Dry run' root tenant apply teams/all.yaml --dry-run
rates='{"requests-per-second":500000,"bytes-per-second":10737418240}'
[[ $(json) = '{"replicated":false,"default-rates":'$rates',"users":[],"prefixes":[],"keyspaces":[]}' ]]

root tenant apply teams/all.yaml
prints 'Status: false' etcdctl auth status
etcdctl user add root:secret
etcdctl auth enable
status=$(root auth status)
[[ $(root tenant apply teams/all.yaml) = 'Nothing to change' && $(root auth status) = "$status" ]]
[[ $(apply 'users: {shop: {max-watchers: 1}}') = 'Nothing to change' ]]
[[ $(apply 'users: {shop: {requests-per-second: 0}}' --dry-run) != *exempt* ]]
prints 'cannot get one' fails apply 'users: {mail: {password-file: teams/shop.password}}'

shop put /shop/a 1
shop put /shop/a 2
shop put /shop/b 3
prints 'exceeded: prefix "/shop/" has max-keys 2' fails shop put /shop/c 4
prints 'permission denied' fails shop put /shared/a 1
prints 'permission denied' fails shop tenant apply - <<< 'prefixes: {/shop/: {max-keys: 0}}'
own=$(shop tenant list -w json)
[[ $own =~ \"keys\":2,\"bytes\":16,\"history-bytes\":[1-9] && $own =~ \"requests-per-second\":500 && ! $own =~ mail ]]
prints 'read-write /mail/.*max-leases 100000.*max-keys 7' root tenant list
shop lease grant 600
prints '"tenant":true.*"leases":1,' shop tenant list -w json

etcdctl --user "shop:$password" watch /shop/a &
await watchers 1
prints 'too many watchers: user "shop" has max-watchers 1' fails shop watch /shop/b
kill $!
await watchers 0

# What a file leaves out stays. Only an empty entry exempts.
password=other
echo $password > teams/shop.password
prints 'set the password' root tenant apply teams/all.yaml
apply '{users: {shop: {read: [/shop/], max-leases: 9}}, prefixes: {/shop/: {max-keys: 0}}}'
prints 'permission denied' fails shop put /shop/a 1
prints '"requests-per-second":500,"max-watchers":1,"max-leases":9},"exempt":false.*"limits":\{"max-bytes":1048576}' shop tenant list -w json
prints 'user mail: exempt' apply 'users: {mail: {}}'

root role add other
echo 'users: {shop: {read: [/shop/]}}' > teams/few.yaml
before=$(json)
prints 'answer y' fails root tenant apply teams/few.yaml --prune <<< n
[[ $(json) = "$before" ]]
root tenant apply teams/few.yaml --prune <<< y
[[ $(root role list | xargs) = 'etcdctl-tenant/shop other root' ]]
after=$(json)
[[ $after =~ \"prefixes\":\[\] && ! $after =~ \"exempt\":true|max-watchers ]]
