# The first endpoint is a follower.
export ETCDCTL_ENDPOINTS=$URL1,$URL2,$URL0
etcdctl watch k/ --prefix --rev 1 >events &
etcdctl make-mirror --prefix k/ --dest-prefix copy/ "$URL0" &
etcdctl put k/1 before
await grep before events

kill -STOP "$PID1"
etcdctl put k/2 hung
kill -KILL "$PID1"
etcdctl put k/3 dead
await grep dead events
[[ $(xargs <events) = 'PUT k/1 before PUT k/2 hung PUT k/3 dead' ]]
await prints 'before.*hung.*dead' etcdctl get copy/ --prefix

target=$(at "$URL2" endpoint status | cut -d, -f2)
await prints "Leadership transferred from .* to$target" at "$URL2,$URL0" move-leader $target
