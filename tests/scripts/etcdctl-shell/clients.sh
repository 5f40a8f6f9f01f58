for user in root shop mail; do
    etcdctl user add $user:$user
    etcdctl role add $user
    etcdctl role grant-permission $user readwrite --prefix /$user/
    etcdctl user grant-role $user $user
done
etcdctl auth enable
root() { at "$URL0" --user root:root "$@"; }
# Whether a row of the member at $URL0 matches.
has_row() { root clients "${@:2}" | tr -s ' ' | grep -E "$1"; }

prints 'permission denied.*exit 1' fails etcdctl --user shop:shop clients

ETCDCTL_ENDPOINTS=$URL0 etcdctl --user shop:shop watch /shop/a >/dev/null &
watcher=$!
await has_row '127.0.0.1 │ shop │ - │ - │ [0-9]+ │ [0-9.]+ k?B │ 1 │ 0 │'
prints '"user":"shop",[^}]*"watchers":1' root top -w json --interval 10ms
prints 'BUSIEST USERS.*│ shop ' root top -n 1 --interval 10ms
prints '"users":null' etcdctl --user shop:shop top -w json --interval 10ms
ETCDCTL_ENDPOINTS=$URL0 etcdctl --user shop:shop watch /shop/b >/dev/null &
await has_row '127.0.0.1 \(2 open\) │ shop │ - │ - │ [0-9]+ │ [0-9.]+ k?B │ 2 │ 0 │'
(($(has_row '127.0.0.1:[0-9]+ │ shop │ .* │ 1 │ 0 │' --connections | wc -l) == 2))
kill $watcher $!
await has_row ' closed\) │ shop │ .* │ 0 │ 0 │'

# A loop of curl, with a new connection for each call.
token=$(curl -s --noproxy '*' "$URL0/v3/auth/authenticate" -d '{"name": "mail", "password": "mail"}' | sed -E 's/.*"token":"([^"]+)".*/\1/')
for _ in 1 2 3 4 5; do
    prints '"ID"' curl -s --noproxy '*' -H "Authorization: $token" "$URL0/v3/lease/grant" -d '{"TTL": 600}'
done
await has_row '127.0.0.1 \(5 closed\) │ mail │ - │ - │ 5 │ [0-9.]+ kB │ 0 │ 5 │'
prints '"user":"mail","certificate":null,"closed":true,"connections":5,"requests":5,' root clients -w json

kill -KILL "$PID1"
ETCDCTL_COMMAND_TIMEOUT=3s await prints '│ mail .*exit 1' fails root clients
ETCDCTL_COMMAND_TIMEOUT=3s await prints 'no list from m[0-9]: ' fails root clients
ETCDCTL_COMMAND_TIMEOUT=3s await prints '\{"name":"m[0-9]","error":' fails root clients -w json
