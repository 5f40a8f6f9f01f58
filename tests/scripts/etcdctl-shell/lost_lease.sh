lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
ETCDCTL_DIAL_TIMEOUT=10ms fails at "$DEAD" lease keep-alive "$lease" >output
prints 'may still be alive: .*exit 2' cat output
[[ $(<output) != *expired* ]]
etcdctl lease revoke "$lease"
prints 'expired or revoked.*exit 1' fails etcdctl lease keep-alive "$lease"

prints '^held$' fails etcdctl lock l echo held
prints 'ended.*the lock was lost.*exit 1' \
    fails etcdctl lock l -- sh -c 'etcdctl lease revoke ${ETCD_LOCK_KEY#l/}; echo ended'
prints 'exit 7$' fails etcdctl lock l -- sh -c 'etcdctl lease revoke ${ETCD_LOCK_KEY#l/}; exit 7'
