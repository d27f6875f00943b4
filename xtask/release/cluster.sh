# Usage: cluster.sh store|sql
#
# Does what `helm install` and `helm test` do. Then writes and reads with the clients of two pods.

# Each server has its own network, on a bridge. The jobs use this script's. A private /run keeps the
# names of these networks from the host.
mount -t tmpfs tmpfs /run
ip link add pods address 02:00:00:00:00:01 up type bridge
ip address add 10.1.0.254/24 dev pods
for number in 0 1 2; do
    pod=q-$number address=10.1.0.1$number
    ip netns add $pod
    ip link add $pod up master pods type veth peer eth0 netns $pod
    ip -n $pod address add $address/24 dev eth0
    ip -n $pod link set eth0 up
    ip -n $pod link set lo up
    echo "$address $pod.q-peers.default.svc.cluster.local q.default.svc.cluster.local" >>hosts
done

for pod in q-0 q-1 q-2; do
    nsenter --net=/run/netns/$pod $pod/start >$pod.log 2>&1 &
done
q-founding/start >q-founding.log 2>&1
until q-doctor/start >q-doctor.log 2>&1; do sleep 1; done

if [ "$1" = store ]; then
    q-1/exec quorate put greeting hello
    q-2/exec quorate get greeting | grep hello
else
    q-1/exec quorate sql shell -c "CREATE TABLE greetings AS SELECT 'hello' AS greeting"
    q-2/exec quorate sql shell -c "TABLE greetings" | grep hello
fi
