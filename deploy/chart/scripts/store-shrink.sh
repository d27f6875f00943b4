members=$(quorate member list)
while IFS=, read -r member _ _ url _; do
    if [[ $url == *".$DOMAIN:2380" ]] && (($(ordinal "$url") >= REPLICAS)); then
        quorate member remove "$member"
    fi
done <<<"$members"
