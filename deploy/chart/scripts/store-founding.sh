until [[ -v FOUNDED ]] || quorate endpoint health; do sleep 2; done
