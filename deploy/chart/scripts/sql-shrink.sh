# A node gets a new number with each new disk, so only its address names its pod.
nodes=$(quorate sql nodes --csv $ADMIN)
leaving=()
while IFS=, read -r node address _; do
    if [[ $address == *".$DOMAIN:5480" ]] && (($(ordinal "$address") >= REPLICAS)); then
        leaving+=("$node")
    fi
done <<<"$nodes"
((${#leaving[@]} == 0)) || quorate sql decommission $ADMIN "${leaving[@]}"
