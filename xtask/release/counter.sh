# Usage: counter.sh PROGRAM
#
# Runs the library's counter as a group of three. A member ends with its input, so two get an endless one.
peers=(127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103)
for member in 1 2; do
    sleep infinity | "$1" data/$member "${peers[member]}" "${peers[@]}" >$member.log 2>&1 &
done
printf '%s\n' increment increment count | "$1" data/0 "${peers[0]}" "${peers[@]}" >0.log 2>&1
tail -n 1 0.log | grep -Fx 'Ok(2)'
