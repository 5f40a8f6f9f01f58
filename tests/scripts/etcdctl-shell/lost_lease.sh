lease=$(etcdctl lease grant 600 | cut -d' ' -f2)
ETCDCTL_DIAL_TIMEOUT=10ms fails at "$DEAD" lease keep-alive "$lease" >output
prints 'may still be alive: .*exit 2' cat output
[[ $(<output) != *expired* ]]
etcdctl lease revoke "$lease"
prints 'expired or revoked.*exit 1' fails etcdctl lease keep-alive "$lease"

prints '^held$' fails etcdctl lock l echo held
revoke='etcdctl lease revoke ${ETCD_LOCK_KEY#l/}'
prints 'ended.*the lock was lost.*exit 1' fails etcdctl lock l -- sh -c "trap '' TERM; $revoke; echo ended"
prints 'exit 7$' fails etcdctl lock l -- sh -c "trap '' TERM; $revoke; exit 7"

# The command ends with the lock, long before the next renewal. So does the program that its shell waits for, which
# would keep the output open.
for loss in "$revoke" 'etcdctl del $ETCD_LOCK_KEY'; do
    prints 'the lock was lost.*terminated.exit 255' \
        fails etcdctl lock l --ttl 3000 -- sh -c "sleep 1000 & $loss; wait"
done

# It also ends if no member renews the lease.
trap 'kill -CONT $PID0' EXIT
prints 'the lock was lost.*terminated.exit 255' \
    fails etcdctl lock l --ttl 5 -- sh -c 'kill -STOP $PID0; exec sleep 1000'
