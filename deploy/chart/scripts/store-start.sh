check_pod
data=/var/lib/quorate/data
url=https://$POD.$DOMAIN:2380
identity=(--name="$POD" --data-dir="$data" --initial-advertise-peer-urls="$url"
    --initial-cluster="$(each_pod "@=https://@.$DOMAIN:2380")")

# A member that has lost its disk is still listed, and returns under its old ID.
register() {
    local members
    members=$(quorate member list --consistency=l) || return
    [[ $members == *"$url"* ]] || quorate member add "$POD" --peer-urls="$url"
}

if [[ -v FOUNDED ]]; then
    until [[ -d $data/log ]] || register; do
        echo "this member has no data: waiting for the cluster to admit it" >&2
        sleep 2
    done
    exec quorate server "${identity[@]}" --initial-cluster-state=existing "$@"
fi
if [[ -n $RESTORE_FROM && ! -d $data/log ]]; then
    quorate snapshot restore "$RESTORE_FROM" "${identity[@]}" --bump-revision=1000000000 \
        ${BACKUP_KEY:+"--backup-key-file=$BACKUP_KEY"}
fi
# This founds a cluster only if all pods answer, and none knows an earlier one.
exec quorate server "${identity[@]}" --initial-cluster-wait "$@"
