state() { etcdctl get --prefix "$1" | xargs; }
key_lines() { sed '1d; $d'; }
undo_of() { eval "$(sed -n 's/To undo this: //p' "$1") --yes"; }

etcdctl put p/a $'one\ntwo'
etcdctl put p/b 'é "q"'
printf '\377\0' | etcdctl put p/c
lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
etcdctl put p/lock held --lease "$lease"
etcdctl put p0 outside
time=$(etcdctl history p0 | cut -d, -f2)
etcdctl snapshot save night.db
etcdctl export --prefix p/ >night 2>log
diff - night <<'END'
{"begin":{"with_leases":false}}
{"key":"p/a","value":"one\ntwo"}
{"key":"p/b","value":"é \"q\""}
{"key":"p/c","value_base64":"/wA="}
{"end":{"prefix":"p/"}}
END
prints '^3 exported at revision 6, 1 with a lease left out' cat log
etcdctl export --prefix p/ --with-leases >leased
grep -F "{\"key\":\"p/lock\",\"value\":\"held\",\"lease\":\"$lease\"}" leased

etcdctl put p/a $'one\nthree'
etcdctl del p/b
etcdctl put p/new 1
for source in --rev=6 "--at=${time# }" --from-snapshot=night.db; do
    etcdctl export --prefix p/ "$source" | cmp - night
done
prints 'name one prefix.*exit 128' fails etcdctl export p/
prints 'only one of.*exit 128' fails etcdctl export --prefix p/ --rev 2 --at 1m
prints '^Error: .*future revision' fails etcdctl export --prefix p/ --rev 99

diff - <(etcdctl import night --prune --dry-run --diff) <<'END'
overwrite, p/a
  - three
  + two
create, p/b
  + é "q"
leave (has a lease), p/lock
delete, p/new
  - 1
1 to create, 1 to overwrite, 1 to delete, 1 to leave
0 written
END
prints '0 to delete.*lacks are kept: 1\.' fails etcdctl import night --dry-run

# None of these writes.
key_lines <night >keys
head -n 3 night >cut
prints 'nothing was written.*exit 1' fails etcdctl import night </dev/null
prints 'add --yes or --dry-run.*exit 128' fails etcdctl import - <night
prints 'needs the closing line.*exit 3' fails etcdctl import keys --prune --yes
prints 'needs the closing line.*exit 3' fails etcdctl import keys --dest-prefix q/ --yes
prints 'line 6: line 2 has the key "p/a" too.*exit 3' fails etcdctl import <(cat night keys) --yes
prints 'line 6: it is no JSON.*exit 3' fails etcdctl import <(cat night; echo x) --yes
prints 'it has no keys.*exit 3' fails etcdctl import - --yes </dev/null
prints 'dest-prefix is empty' fails etcdctl import night --dest-prefix '' --prune --yes
prints 'ends with a slash.*--force' fails etcdctl import night --dest-prefix p --yes
prints 'needs --force.*ends with a slash' fails etcdctl import night --dest-prefix p --dry-run
prints 'cut short.*exit 3' fails etcdctl import cut --yes --force
prints 'cut short.*exit 3' fails etcdctl import - --yes <cut
prints 'has no keys.*--force' fails etcdctl import <(etcdctl export --prefix typo/) --dest-prefix p/ --prune --yes
prints 'live locks.*--force' fails etcdctl import night --prune --with-leases --yes
prints 'future revision' fails etcdctl get p0 --rev 10

# A key changes while it asks.
{ await grep y/N out; etcdctl put p/new 2 >&2; echo y; } | fails etcdctl import night --prune >out
prints 'meanwhile\), p/new.2 written.*exit 1' cat out
prints '^2$' etcdctl get p/new --print-value-only
undo_of out
prints '^one.three$' etcdctl get p/a p/c --print-value-only

# It can be repeated, and leaves the lock and the keys outside.
tac night | sed 's/$/\r/' | iconv -f UTF-8 -t UTF-16 >windows
prints '3 written' etcdctl import windows --prune --yes
prints '0 to delete, 1 to leave.0 written$' etcdctl import night --prune --yes
etcdctl export --prefix p/ | key_lines | cmp - keys
[[ $(state p/lock) == 'p/lock held' && $(state p0) == 'p0 outside' ]]
etcdctl import night --prune --with-leases --yes --force
[[ $(state p/lock) == '' ]]
prints 'has a lease\), p/lock.*0 written' etcdctl import leased --yes
etcdctl import leased --with-leases --yes
prints 'p/lock' etcdctl lease timetolive "$lease" --keys
etcdctl lease revoke "$lease"
prints 'lease is gone\), p/lock.*0 written' etcdctl import leased --with-leases --yes

etcdctl put q/other 1
etcdctl export --prefix p/ | etcdctl import - --dest-prefix q/ --prune --yes >out
etcdctl export --prefix q/ | key_lines | sed 's,"q/,"p/,' | cmp - keys
undo_of out
[[ $(state q/) == 'q/other 1' ]]

# A file that was written by hand needs no opening and no closing line.
etcdctl import <(echo '{"value": "1", "key": "r/a"}') --yes >out
[[ $(state r/) == 'r/a 1' ]]
undo_of out
[[ $(state r/) == '' ]]

etcdctl compaction 8
prints '^Error: .*revision 6 is compacted.*exit 1' fails etcdctl export --prefix p/ --rev 6

# The way back reaches the same cluster, whichever the shell names by then.
ETCDCTL_ENDPOINTS=$URL0 etcdctl import <(echo '{"key": "once", "value": "v"}') --yes >out
ETCDCTL_ENDPOINTS=$DEAD undo_of out
[ -z "$(etcdctl get once)" ]

# A tenant needs only its prefix, and the prompt for its password stays out of a file.
etcdctl user add root:secret
etcdctl user add ann:secret
etcdctl role add app
etcdctl role grant-permission app --prefix readwrite p/
etcdctl user grant-role ann app
etcdctl user grant-role root root
etcdctl auth enable
echo secret | etcdctl export --prefix p/ --user ann | key_lines | cmp - keys
etcdctl del --prefix p/ --user ann:secret
prints 'give --password' fails setsid --wait "$(type -P etcdctl)" import - --yes --user ann <night
prints '3 written' etcdctl import keys --yes --user ann:secret
prints '^Error: .*permission denied' fails etcdctl export --prefix '' --user ann:secret
echo secret | etcdctl snapshot save - --user root >asked.db
etcdctl export --prefix p/ --from-snapshot asked.db | key_lines | cmp - keys
