until [[ -v FOUNDED ]] || quorate sql doctor $ADMIN; do sleep 2; done
