# More keys than one chunk holds, and more text than stays in memory.
value=$(printf '%020000d' 0)
for batch in 1 2 3; do
    txn '' "$(printf "put k/$batch/%s $value\n" {1..40})" '' >/dev/null
done
for format in simple json fields protobuf; do
    etcdctl get k/ --prefix --limit 119 -w $format >whole
    (($(wc -c <whole) > 2000000))
    etcdctl get k/ --prefix --limit 119 -w $format --stream | cmp - whole
done
TMPDIR=missing etcdctl get k/ --prefix --limit 119 -w protobuf --stream | cmp - whole

# A reader that leaves ends the command quietly.
{ etcdctl get k/ --prefix --stream 2>errors || echo $? >status; } | head -1
[[ $(<status) = 141 && ! -s errors ]]
