etcdctl role add team
etcdctl role grant-permission team readwrite --prefix deploy/
for user in root ann bob; do
    etcdctl user add $user:$user
    etcdctl user grant-role $user team
done
etcdctl user grant-role root root
etcdctl auth enable
list() { etcdctl --user "$1:$1" lock --list deploy "${@:2}"; }

prints '^$' list root
prints '^\{"queue":\[\]\}$' list root -w json
prints 'takes only the name.*exit 128' fails list root true

# The holder's key sorts last, so only its age puts it first.
etcdctl --user bob:bob put deploy/z ''
etcdctl --user ann:ann lock deploy --ttl 600 &
await prints waits list root
line='deploy/[0-9a-z]+, [0-9a-f]{16}, [0-9]+, [^,]+'
from='127.0.0.1:[0-9]+'
prints "^holds, $line, bob, $from.waits, $line, ann, $from\$" list root
prints "^holds, $line, -, -.waits, $line, ann, $from\$" list ann
prints '"holds":true,"key":"ZGVwbG95L3o=".*"user":"bob".*"holds":false.*"user":"ann"' list root -w json
prints 'STATE.*│ holds ' list root -w table

# A compaction takes the authors, but not the queue.
etcdctl --user root:root put other 1
etcdctl --user root:root compact 4
prints '^holds, deploy/z, .*waits, ' list root
