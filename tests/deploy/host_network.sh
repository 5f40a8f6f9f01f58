# The network namespaces m1 to m4, at 10.0.0.1 to 10.0.0.4. The scenario's own shell is "your machine".
HOSTS=$PWD/hosts
ip link add hosts address 02:00:00:00:00:01 type bridge
ip address add 10.0.0.254/24 dev hosts
ip link set hosts up
for n in 1 2 3 4; do
  mkdir --parents $HOSTS/m$n
  ip netns add m$n
  ip link add m$n master hosts up type veth peer eth0 netns m$n
  ip -n m$n address add 10.0.0.$n/24 dev eth0
  for device in lo eth0; do ip -n m$n link set $device up; done
done
