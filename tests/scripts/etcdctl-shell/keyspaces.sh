# shellcheck shell=bash
root() { etcdctl --user root:root "$@"; }
as() { etcdctl --user "$1:$1" "${@:2}"; }
apply() { root tenant apply - "${@:2}" <<< "users: {$1}"; }
state() { root tenant list -w json; }
keys() { root get '' --prefix --keys-only | xargs; }

for user in root ann bob eve; do etcdctl user add $user:$user; done
etcdctl user grant-role root root
prints 'nothing was changed: keyspaces need authentication' fails apply 'ann: {keyspace: /a/}'
etcdctl auth enable
apply 'eve: {read-write: [/e/]}'

file='{users: {ann: {keyspace: /a/}, cert: {keyspace: /c/}}, prefixes: {/a/: {max-keys: 9}}}'
prints 'user ann: set the keyspace /a/.*Applied' root tenant apply - <<< "$file"
prints 'Nothing to change' root tenant apply - <<< "$file"
as ann put k value
as eve put /e/k value
[[ $(keys) = '/a/k /e/k' ]]
prints 'keyspace /a/.*/a/ .* ann .* open' root tenant list
prints '"max-keys":9' as ann tenant list -w json
[[ $(as ann tenant list -w json) != */[ac]/* ]]

# Each of these would make a client miss its keys, or give it those of another.
before=$(state)
prints 'would be inside keyspace /a/' fails apply 'new: {keyspace: /a/b/}' --force
prints 'Doubt: user ann no longer finds' fails apply 'ann: {keyspace: /b/}'
prints 'Doubt: user ann loses its keyspace' fails apply 'ann: {read-write: [/a/]}'
prints 'Doubt: user cert loses its keyspace' fails apply 'ann: {keyspace: /a/}' --prune --yes
prints 'Doubt: user eve loses all its roles' fails apply 'eve: {keyspace: /e/}'
prints 'Doubt: user new gets write access to /e/n/' fails apply 'new: {keyspace: /e/n/}'
prints 'Doubt: user new gets write access to /a/n/' fails apply 'new: {read-write: [/a/n/]}'
prints 'cannot have a role' fails root user grant-role ann root
prints 'while a keyspace exists' fails root auth disable
[[ $(state) = "$before" ]]

apply 'ann: {max-watchers: 5}'
prints 'is also that of user ann.*Applied' fails apply 'ann: {keyspace: /a/}, bob: {keyspace: /a/}'
apply 'eve: {keyspace: /e/}' --force
for user in ann bob eve; do [[ $(as $user get k --print-value-only) = value ]]; done
prints 'keyspace /e/: remove' apply 'eve: {read-write: [/e/]}' --force
[[ $(as eve get /e/k --print-value-only) = value ]]

prints 'shares /a/ with user bob' fails root tenant delete ann --delete-keys --yes
prints 'user ann has this keyspace' fails root tenant delete /a/ --yes
root tenant delete ann --yes
[[ $(as bob get k --print-value-only) = value && $(state) = *'"max-keys":9'* ]]
prints 'keys /a/: delete 1.*keyspace /a/: remove' root tenant delete bob --delete-keys --yes
[[ $(keys) = /e/k && $(state) != */a/* ]]

# The next tenant of a prefix cannot read the history of the last one.
root user add bob:bob
apply 'bob: {keyspace: /a/}'
prints 'compacted' fails as bob get k --rev 2
root tenant delete bob --yes

# The certificate of a deleted user would get in again without authentication.
root user delete cert
prints 'while a keyspace exists' fails root auth disable
root tenant delete /c/ --yes
root auth disable
