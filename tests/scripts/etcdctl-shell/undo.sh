state() { etcdctl get --prefix p/ | xargs; }

for key in a b c d e; do etcdctl put p/$key 1; done
etcdctl put p/leased 1 --lease "$(etcdctl lease grant 600 | cut -d' ' -f2 | tee lease)"
time=$(etcdctl history p/leased | cut -d, -f2)
etcdctl snapshot save before.db
etcdctl del p/a p/d
etcdctl put p/d 2
etcdctl put p/new 2
etcdctl lease revoke "$(cat lease)"
diff - <(etcdctl undo --prefix p/ --to $time --dry-run) <<'END'
restore, p/a
restore, p/b
restore, p/c
overwrite, p/d
leave (lease is gone), p/leased
delete, p/new
3 to restore, 1 to overwrite, 1 to delete, 1 to leave
0 written
END
prints 'nothing was written.*exit 1' fails etcdctl undo --prefix p/ --to $time </dev/null
prints 'name a key.*exit 128' fails etcdctl undo --to 1m --yes
prints 'exactly one.*exit 128' fails etcdctl undo p/a --to 1m --revision 3
prints 'before the cluster.s first write.*--force.*exit 1' fails etcdctl undo --prefix p/ --to 2001-01-01 --yes
prints 'future revision' fails etcdctl undo --revision 99
[[ $(state) == 'p/d 2 p/e 1 p/new 2' ]]

# Two keys change while it asks.
{ await grep y/N out; etcdctl put p/b 3 >&2; etcdctl put p/new 3 >&2; echo y; } |
    fails etcdctl undo --prefix p/ --to $time >out
prints 'meanwhile\), p/b.*meanwhile\), p/new.3 written.*exit 1' cat out
[[ $(state) == 'p/a 1 p/b 3 p/c 1 p/d 1 p/e 1 p/new 3' ]]
eval "$(sed -n 's/To undo this: //p' out) --yes"
[[ $(state) == 'p/b 3 p/d 2 p/e 1 p/new 3' ]]

odd=$'it\'s $(false)\n\\'
etcdctl put "$odd" kept
eval "$(etcdctl undo "$odd" --to-revision 7 --yes | sed -n 's/To undo this: //p') --yes"
prints kept etcdctl get "$odd"

etcdctl compaction 13
prints 'at that time is unknown' fails etcdctl undo --prefix p/ --to $time --yes
prints 'revision 7 is compacted' fails etcdctl undo --prefix p/ --to-revision 7 --yes
prints 'revision 8 is compacted' fails etcdctl undo --revision 8 --yes
LC_ALL=C sed 's,p/e,p/f,' before.db >changed.db
head -c 8192 before.db >cut.db
: >empty.db
for file in changed cut empty; do
    prints 'no intact snapshot' fails etcdctl undo --prefix p/ --from-snapshot $file.db --yes
done
etcdctl undo --prefix p/ --from-snapshot before.db --only-deleted --yes
[[ $(state) == 'p/a 1 p/b 3 p/c 1 p/d 2 p/e 1 p/new 3' ]]
prints '0 written$' etcdctl undo --prefix p/ --from-snapshot before.db --only-deleted

prints 'end of a range.*--force' fails etcdctl undo /p --to 0s ago --yes
prints 'end of a range' fails etcdctl undo /app /zoo --to 0s --yes
prints 'nothing to undo' fails etcdctl undo --match 'p/x,*' --to-revision 14 --yes
prints 'taken as a key' fails etcdctl undo --revision 14 15 --yes
prints 'given twice' fails etcdctl undo p/a --to 1s --to 2s
prints 'add --prefix' fails etcdctl undo p/ --to 0s
prints 'no wildcard' fails etcdctl undo 'p/*' --to 0s
etcdctl put q/a 1
prints 'has none of these keys' fails etcdctl undo --prefix q/ --from-snapshot before.db --yes
etcdctl undo --prefix q/ --from-snapshot before.db --yes --force
prints '^$' etcdctl get q/a

# A lock is neither taken from its holder nor given back to one that has released it.
lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
etcdctl put lock/released '' --lease $lease
time=$(etcdctl history lock/released | tail -n 1 | cut -d, -f2)
etcdctl del lock/released
etcdctl put lock/taken '' --lease $lease
prints 'has a lease\), lock/released.*has a lease\), lock/taken.*0 written.*exit 1' fails etcdctl undo --prefix lock/ --to $time --yes
prints '2 written.*--with-leases --match=.lock/\*. --dial-timeout=1m1s --user=ann$' \
    env -u ETCDCTL_DIAL_TIMEOUT "$(type -P etcdctl)" undo --match 'lock/*' --to $time --with-leases --yes --dial-timeout 61s --user ann:secret
etcdctl put leader a --lease $lease
time=$(etcdctl history leader | tail -n 1 | cut -d, -f2)
etcdctl put leader b --lease "$(etcdctl lease grant 600 | cut -d' ' -f2)"
prints 'has a lease\), leader.*0 written.*exit 1' fails etcdctl undo leader --to $time --yes

# A key that was put and deleted again has changed: after the revisions, between them, or while undo asks.
last() { etcdctl history "$1" | tail -n 1 | cut -d, -f1; }
flicker() { etcdctl put "$1" guest && etcdctl del "$1"; }
for key in ann bob eve; do etcdctl put acl/$key admin; done
etcdctl del --prefix acl/
deleted=$(last acl/bob)
flicker acl/bob
prints 'meanwhile\), acl/bob.*0 written.*exit 1' fails etcdctl undo acl/bob --revision $deleted --yes
etcdctl put acl/bob new
prints 'meanwhile\), acl/bob.*0 written.*exit 1' fails etcdctl undo acl/bob --revision "$deleted,$(last acl/bob)" --yes
{ await grep y/N asked; flicker acl/eve >&2; echo y; } | fails etcdctl undo --revision $deleted >asked
prints 'meanwhile\), acl/eve.1 written.*exit 1' cat asked
[[ $(etcdctl get --prefix acl/ | xargs) == 'acl/ann admin acl/bob new' ]]
