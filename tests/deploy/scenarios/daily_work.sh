# The page on daily work, on two throwaway members.
echo "127.0.0.2 staging" >> /etc/hosts
for address in 127.0.0.1 127.0.0.2; do
  etcd-server --dev --listen-client-urls http://$address:2379 &> $address.log &
  eventually etcdctl --endpoints $address:2379 endpoint health
done

etcdctl put /app/db host=db1
documented daily-work/copy-a-prefix-1 <<< y
prints host=db1 etcdctl --endpoints staging:2379 get /app/db --print-value-only

etcdctl put /app/db host=db2
documented daily-work/see-what-changed-since-yesterday-1 > changes
grep --fixed-strings -- '+ host=db2' changes
documented daily-work/see-what-changed-since-yesterday-2 > differences
grep --fixed-strings -- '+ host=db1' differences

etcdctl lock deploy > held &
eventually test -s held
documented daily-work/find-a-lock-s-holder-1 > holder
grep "^holds, $(head --lines 1 held), .*, 127.0.0.1:" holder

documented daily-work/a-server-for-tests-1 > tested
grep --line-regexp OK tested
