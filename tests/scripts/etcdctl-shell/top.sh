for batch in 1 2 3; do
    txn '' "$(printf "put /app/pods/$batch/%s 123456\n" {00..99})" '' >/dev/null
done
etcdctl put /app/secrets/one "$(printf '%09000d' 0)"
etcdctl put plain value

etcdctl top -n 1 --interval 10ms | tr -s ' ' | tee screen
grep -q '│ m1 │ leader │ 6 │' screen
diff <(grep '"' screen) - <<END
│ "/app/secrets/" │ 1 │ 9.0 kB │ 0 B │
│ "/app/pods/" │ 300 │ 9.0 kB │ 0 B │
│ "" │ 1 │ 20 B │ 0 B │
heaviest key: "/app/secrets/one", with 9.0 kB live and 0 B of history
END
prints '"/app/pods/3/" +│ +100 ' etcdctl top -n 1 --interval 10ms --prefix /app/pods/ --depth 1

etcdctl top --interval 100ms --depth 0 >live &
await grep leader live
etcdctl put one more
await grep -E 'Put +│.*[<>]' live

txn '' "$(printf 'put /app/mixed/a%s 1\n' {100..209})" '' >/dev/null
txn '' "$(printf "put /app/mixed/b%s $(printf %09000d 0)\n" {10..49})" '' >/dev/null
prints '"/app/mixed/" +│ +150 │ +364 kB' etcdctl top -n 1 --interval 10ms

for url in "m1=$PEER0" "http://:${PEER0##*:}"; do
    prints "m1: $PEER0/metrics: 404" etcdctl top -n 1 --interval 10ms --metrics-urls "$url"
done
prints '^\{"members":\[\{"name":"m1",.*"role":"leader".*"keys":150,"bytes":36[0-9]{4},"historyBytes":0.*\}$' \
    etcdctl top -w json --interval 10ms

# The history of a deleted key counts.
for _ in 1 2 3; do
    etcdctl put /gone/key "$(printf %0100000d 0)"
done
etcdctl del /gone/key
prints '"/gone/" +│ +0 │ +0 B │ +300 kB.*heaviest key: "/gone/key"' etcdctl top -n 1 --interval 10ms
prints ' top +Shows' etcdctl --help
