member() { etcdctl member list | grep -F ", $1, "; }
IFS=', ' read -r id _ name _ < <(member "$PEER1")
await prints "Member +$id updated" etcdctl member update "$name" --peer-urls "$PEER1"
prints 'can only promote a learner' fails etcdctl member promote "$name"
prints 'expecting ID in Hex.*exit 128' fails etcdctl member remove nobody
await prints "Leadership transferred from .* to $id" etcdctl move-leader "$name"

IFS=', ' read -r id _ name _ < <(member "$PEER2")
await prints "Member +$id removed" at "$URL1" member remove "$name"
