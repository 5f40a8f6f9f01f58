# The move on Debian 13, which has etcd 3.5, and its unit in /usr/lib. It sources scripts/systemd_hosts.sh.
DEBIAN_RELEASE=13
source $CHECK/scripts/scenarios/debian_move.sh
