# A signal ends `perf` early. Its verdict depends on the machine, but must match the exit code.
etcdctl check perf --auto-compact --auto-defrag >report &
await prints 'Count" : [1-9]' etcdctl get '' --prefix --count-only -w fields
kill $!
wait $! && verdict=PASS || verdict=FAIL
prints "Compacted.*Defragmented.*Throughput.*writes/s.*Slowest request took.*Stddev.*$verdict\$" cat report
prints 'Count" : 0' etcdctl get '' --prefix --count-only -w fields

prints 'PASS: Approximate system memory used : -?[0-9]+\.[0-9]{2} MB' etcdctl check datascale
prints 'Count" : 0' etcdctl get '' --prefix --count-only -w fields
