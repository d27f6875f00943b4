# The start of every script. They use only bash, sleep and quorate: the image has no curl or kubectl.
set -euo pipefail

fail() {
    echo "$*" >&2
    exit 1
}

# Prints the number of the pod in a name or an address.
ordinal() {
    local pod=${1%%.*}
    echo "${pod##*-}"
}

# Prints a list with commas, in which each pod's name replaces the @ of the pattern.
each_pod() {
    local list= number
    for ((number = 0; number < REPLICAS; number++)); do
        list+=,${1//@/$CLUSTER-$number}
    done
    echo "${list#,}"
}

check_pod() {
    (($(ordinal "$POD") < REPLICAS)) || fail "the chart has $REPLICAS replicas: grow it with helm upgrade"
}
