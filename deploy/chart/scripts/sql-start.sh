check_pod
if [[ $ZONES == required && -z $ZONE ]]; then
    fail "the pod has no label topology.kubernetes.io/zone: spread.zones=required needs Kubernetes 1.35"
fi
# With --join, a node never founds a cluster by itself. init does so only if all pods run and are empty.
if [[ ! -v FOUNDED && $POD == "$CLUSTER-0" ]]; then
    until quorate sql init --peer-address="$POD.$DOMAIN:5480" $PEER_TLS; do sleep 1; done &
fi
exec quorate sql start --join="$(each_pod "@.$DOMAIN:5480")" ${ZONE:+"--zone=$ZONE"} "$@"
