# Runs the image's own command, and uses the member under etcd's names.
member/start >member.log 2>&1 &
until member/exec etcdctl put greeting hello 2>client.log; do sleep 1; done
member/exec quorate get greeting | grep hello
member/exec etcdctl snapshot save /tmp/backup.db
member/exec etcdutl snapshot status /tmp/backup.db
test -d data/log
