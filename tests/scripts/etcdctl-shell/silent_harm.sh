etcdctl put key unrelated
etcdctl put app/key mirrored
etcdctl make-mirror --prefix app/ --rev 3 "$URL0" &
await etcdctl get key --rev 4
kill $!
prints unrelated etcdctl get key

etcdctl snapshot save - | cat >piped.db
etcdctl snapshot save /dev/fd/1 >redirected.db
mkfifo pipe
cat pipe >named.db &
etcdctl snapshot save pipe
[[ -p pipe && ! -e - ]]
wait $!
for file in piped redirected named; do
    prints '"totalKey":2' etcdctl --cacert ca.pem --debug snapshot status $file.db -w json
    etcdctl snapshot restore $file.db --endpoints=unused:1 --data-dir $file
    [[ -d $file/member ]]
done
prints 'exit 1' fails etcdctl snapshot status missing.db
cp etcdctl alone
prints 'not installed.*exit 1' fails env PATH="$PWD" ./alone snapshot status piped.db
prints 'unknown command "svae".*save.*exit 1' fails etcdctl snapshot svae backup.db
prints 'unknown command "nope" for "etcdctl lease".*exit 1' fails etcdctl lease nope

etcdctl put a hello
printf '\nput a cut\n\n' | prints 'empty line.*failure requests.*exit 3' fails etcdctl txn
prints hello etcdctl get a

lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
etcdctl put l/1 z --lease "$lease"
etcdctl put l/2 a
for flag in --stream --order=DESCEND --limit=1; do
    diff <(etcdctl get l/ --prefix $flag -w fields | grep -v '"Value"') \
        <(etcdctl get l/ --prefix $flag -w fields --keys-only | grep -v '"Value"')
done
