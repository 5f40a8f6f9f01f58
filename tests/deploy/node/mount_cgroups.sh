# Mounts the control groups that cgroups.sh has made, in place of the machine's. Source it in a new mount namespace.

if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  umount --lazy /sys/fs/cgroup
  mount --types cgroup2 cgroup2 /sys/fs/cgroup
else
  umount --lazy /sys/fs/cgroup
  mount --types tmpfs tmpfs /sys/fs/cgroup
  while IFS=: read -r _ controllers _; do
    [ -n "$controllers" ] || continue
    mkdir /sys/fs/cgroup/${controllers#name=}
    mount --types cgroup --options $controllers cgroup /sys/fs/cgroup/${controllers#name=}
    if [[ $controllers = *,* ]]; then
      for controller in ${controllers//,/ }; do ln --symbolic $controllers /sys/fs/cgroup/$controller; done
    fi
  done < /proc/self/cgroup
fi
