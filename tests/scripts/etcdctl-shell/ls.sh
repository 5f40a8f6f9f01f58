for batch in {10..34}; do
    txn '' "$(printf "put /a/big/$batch/%s v\n" {00..99})" '' >/dev/null
done
for batch in {10..21}; do
    txn '' "$(printf "put /flat/$batch%s v\n" {00..99})" '' >/dev/null
done
for key in /a/ /a/big /a/big0 /a/small/x $'/a/z\n\e' /ab plain; do
    etcdctl put "$key" v
done

diff - <(etcdctl ls /a/ --count) <<'END'
/a/, 1
/a/big, 1
/a/big/, 2500
/a/big0, 1
/a/small/, 1
"/a/z\n\x1b", 1
END
[[ $(etcdctl ls | xargs) = '/a/ /ab /flat/ plain' ]]
diff <(etcdctl ls /flat/) <(etcdctl get /flat/ --prefix --keys-only | grep .)
prints '^$' etcdctl ls /missing/
prints '^\{"name":"L2Evc21hbGwveA==","keys":1\}$' etcdctl ls /a/small/ --count -w json
prints '│ /a/big/ +│ 2500 │' etcdctl ls /a/ --count -w table
prints 'Did you mean this.*doctor' fails etcdctl docter

# One page reaches /a/big/, and the next one begins after it.
ranges() {
    local address=${URL0#http://}
    exec 3<>"/dev/tcp/${address%:*}/${address##*:}"
    printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3
    sed -n 's/^grpc_server_started_total{grpc_method="Range",.* //p' <&3
}
before=$(ranges)
etcdctl ls /a/
(($(ranges) == before + 2))

# Tables
lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
etcdctl put t/1 $'{"a":\n1}' --lease "$lease"
etcdctl put t/2 "$(printf %0300d 0)"
for flag in --stream --limit=2; do
    etcdctl get t/ --prefix -w table $flag >table
    grep -qE '^│ t/1 │ \{"a":\\n1\} +│ +[0-9]+ │ '"$lease" table
    (($(LC_ALL=C.UTF-8 wc -L <table) <= 120))
    prints 'KEY.*VALUE' etcdctl get missing -w table $flag
done
prints "│ $lease │ +600s │ +[0-9]+s │" etcdctl lease list -w table
