members=$(quorate member list)
[[ $members == *".$DOMAIN:2380"* ]] || fail "the list of members names no pod: $members"
# A member that has never started has no name, so only its address names its pod.
while read -r member rest; do
    if [[ $rest =~ -([0-9]+)".$DOMAIN:2380" ]] && ((BASH_REMATCH[1] >= REPLICAS)); then
        quorate member remove "$member"
    fi
done <<<"$members"
