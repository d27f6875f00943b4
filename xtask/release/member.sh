# Runs the image's own command, and uses the member under etcd's names.
member/start >member.log 2>&1 &
until member/exec etcdctl put greeting hello 2>client.log; do sleep 1; done
member/exec quorate get greeting | grep hello
member/exec etcdctl snapshot save /tmp/backup.db
member/exec etcdutl snapshot status /tmp/backup.db
test -d data/log
# It listens only on 127.0.0.1 or ::1. The state 0A is LISTEN.
listening=$(cat /proc/net/tcp* | grep -E '^ *[0-9]+: [0-9A-F:]+ [0-9A-F:]+ 0A ')
if grep -vE ': (0100007F|0{24}01000000):' <<<"$listening"; then exit 1; fi
