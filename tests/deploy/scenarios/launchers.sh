# Does to the programs and the data directory what each launcher of the manual's table does, without
# the launcher itself. Go's etcdutl stands for the library with which they restore.
source $CHECK/scripts/launchers/common.sh
for script in talos k0s kubespray kamaji etcd_operator; do source $CHECK/scripts/launchers/$script.sh; done
stop "${!pids[@]}"
