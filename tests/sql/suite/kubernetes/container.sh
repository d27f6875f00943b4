# Usage, in a new mount namespace: container.sh ROOT USER:GROUP PROGRAM [SOURCE TARGET]... -- [NAME=VALUE]... COMMAND...
#
# Runs a command in a part of what deploy/Containerfile builds. Its user can write only to volumes.
set -eu
root=$1 user=$2 program=$3
shift 3

share() {
    mkdir -p "$(dirname "$root$2")"
    if [ -d "$1" ]; then mkdir -p "$root$2"; else touch "$root$2"; fi
    mount --bind "$1" "$root$2"
}

for path in /lib /lib64 /usr/lib /proc /dev/null /dev/urandom /bin/bash /bin/sleep /usr/bin/env; do
    [ ! -e $path ] || share $path $path
done
share "$(dirname "$program")" /image
[ -L "$root/bin/quorate" ] || ln -s "/image/$(basename "$program")" "$root/bin/quorate"
while [ "$1" != -- ]; do
    install -d -m 2770 -g "${user#*:}" "$1"
    share "$1" "$2"
    shift 2
done
shift
exec chroot --userspec="$user" "$root" /usr/bin/env -i PATH=/bin "$@"
