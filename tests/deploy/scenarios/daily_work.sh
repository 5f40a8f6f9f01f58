# The pages on copying keys, on locks and on a server for tests, on two throwaway members.
echo "127.0.0.2 staging" >> /etc/hosts
for address in 127.0.0.1 127.0.0.2; do
  etcd-server --dev --listen-client-urls http://$address:2379 &> $address.log &
  eventually etcdctl --endpoints $address:2379 endpoint health
done

etcdctl put /app/db host=db1
# An operator's shell exports this, and etcdctl refuses a flag beside its variable.
export ETCDCTL_ENDPOINTS=127.0.0.1:2379
documented copy-keys/copy-a-prefix-1 <<< y
unset ETCDCTL_ENDPOINTS
prints host=db1 etcdctl --endpoints staging:2379 get /app/db --print-value-only

etcdctl put /app/db host=db2
documented undo/find-the-change-2 > changes
grep --fixed-strings -- '+ host=db2' changes
documented copy-keys/compare-a-cluster-with-an-export-1 > differences
grep --fixed-strings -- '+ host=db1' differences

etcdctl lock deploy > held &
eventually test -s held
documented usage/find-who-holds-a-lock-1 > holder
grep "^holds, $(head --lines 1 held), .*, 127.0.0.1:" holder
echo etcdctl/lock-1 >> $CHECK/covered
etcdctl lock release bash $CHECK/blocks/etcdctl/lock-1
prints v2 etcdctl get release --print-value-only

documented dev-server/steps-1 > tested
grep --line-regexp OK tested
