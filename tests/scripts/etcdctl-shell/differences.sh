lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
etcdctl put key value --lease "$lease"
prints SUCCESS txn "lease(\"key\") = \"$lease\"" '' ''
prints FAILURE txn 'lease("key") = "0"' '' ''

prints 'unknown operator >=.*exit 3' fails txn 'mod("key") >= "1"' '' ''
prints 'invalid txn request.*exit 3' fails txn '' 'get --help' ''
prints 'is not UTF-8.*exit 128' fails etcdctl role add $'\xff'
prints 'no space left on device.*exit 1' fails sh -c 'etcdctl get key >/dev/full'

# A password has no outer blanks, since the login drops them.
etcdctl user add root --interactive=false <<<' two words '
etcdctl auth enable
etcdctl --user 'root:two words' auth disable
