# Usage: demo.sh COMMAND...
#
# Runs the demo, and uses its database and its store. COMMAND starts the program `quorate`.
"$@" demo >demo.log 2>&1 &
"$@" dev wait
"$@" sql shell "$("$@" dev url)" -c "SELECT count(*) FROM customers" | grep -w 250
"$@" put greeting hello
"$@" get greeting | grep hello
