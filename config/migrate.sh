#!/usr/bin/env bash
# Replaces the nodes of a running KRaft cluster one at a time: Apache Kafka by Odradek, or back.
# See cli/manual/migrate.md.
set -euo pipefail

if [ $# -lt 3 ]; then
    cat >&2 <<'END'
usage: migrate.sh SERVERS NODE_IDS COMMAND [ARGUMENT...]
  SERVERS   several brokers, as HOST:PORT,HOST:PORT
  NODE_IDS  the nodes to replace, as 1,2,3
  COMMAND   stops one node and starts its replacement; the node's id is its last argument
environment:
  ODRADEK                 the program that asks the cluster (odradek)
  ODRADEK_COMMAND_CONFIG  client properties, for TLS and logins
  PATIENCE                seconds that a node may take to catch up (3600)
END
    exit 2
fi
servers=$1
IFS=', ' read -ra left <<<"$2"
shift 2

query() {
    "${ODRADEK:-odradek}" "$@" --bootstrap-server "$servers" \
        ${ODRADEK_COMMAND_CONFIG:+--command-config "$ODRADEK_COMMAND_CONFIG"} </dev/null
}

fail() {
    echo "migrate.sh: $1" >&2
    echo "migrate.sh: nodes not replaced yet: ${left[*]:-none}" >&2
    exit 1
}

# Retries a query, which an election or the deletion of a topic can make fail.
retry() {
    local output deadline=$((SECONDS + 30))
    until output=$(query "$@"); do
        [ "$SECONDS" -lt "$deadline" ] || fail "'odradek $*' still fails after 30 s:"$'\n'"$output"
        sleep 0.5
    done
    echo "$output"
}

# Prints why no node may be stopped now. Every voter and every node in $1 must have fetched the metadata
# within the last two seconds, and every replica must be in sync.
obstacles() {
    local quorum
    quorum=$(query quorum describe) || { echo "the cluster does not answer"; return; }
    awk -v wanted="$1" '
        BEGIN { split(wanted, ids, " "); for (i in ids) late[ids[i]] = 1 }
        NR > 1 {
            current = $3 ~ /^[0-9]+$/ && $3 <= 10 && $4 ~ /^[0-9]+$/ && $4 < 2000
            if (current) delete late[$1]
            else if ($2 != "observer") print "voter " $1 " is behind"
        }
        END { for (id in late) print "node " id " does not follow the metadata" }' <<<"$quorum"
    query kafka-topics --describe --under-replicated-partitions || echo "the topics cannot be described"
}

# wait_for NODES SECONDS
wait_for() {
    local found deadline=$((SECONDS + $2))
    while found=$(obstacles "$1" 2>&1) && [ -n "$found" ]; do
        [ "$SECONDS" -lt "$deadline" ] || fail "the cluster is not whole after $2 s:"$'\n'"$found"
        sleep 0.5
    done
}

wait_for "${left[*]}" 30
tight=$(retry kafka-topics --describe --at-min-isr-partitions)
[ -z "$tight" ] ||
    fail "these partitions cannot spare a replica; add one, or lower min.insync.replicas:"$'\n'"$tight"

while [ ${#left[@]} -gt 0 ]; do
    # The active controller goes last, so that there is one election and not one for each node.
    active=$(retry quorum describe | awk '$2 == "leader" { print $1 }')
    [ "${left[0]}" != "$active" ] || left=("${left[@]:1}" "$active")
    node=${left[0]}
    echo "Replacing node $node." >&2
    "$@" "$node" || fail "the command failed for node $node"
    left=("${left[@]:1}")
    # Until then the last fetch of the old process would count.
    sleep 2
    wait_for "$node" "${PATIENCE:-3600}"
done
echo "All nodes are replaced. No feature level was changed." >&2
