#!/bin/sh
# Runs this pod's part of the bank: "pod node" and "pod site"; the commands "pod init", "pod status", "pod backup FILE",
# "pod restore FILE" and "pod history FILE"; and the probes "pod alive" (does the node's event loop run?) and "pod votes"
# (does the node count towards a majority?). A pod runs the node that has its name in the topology.
# The Secret paxos-bank has hosts.tgz: the folder that the command certificates writes, without the authority.
set -eu
archive=${SECRET:-/secret}/hosts.tgz
host=$(hostname)
case $host in
  cluster-*-*) folder=/tmp/hosts/$host.nodes ;;
  *) folder=/tmp/hosts/site ;;
esac

unpack() {
  umask 077
  version=$(cksum <"$archive")
  tar -xmzf "$archive" -C /tmp "hosts/${folder##*/}" && return
  echo "hosts.tgz has no folder for this pod: $folder. Run paxos-bank secret with the chart's values." >&2
  return 2
}

# The kubelet replaces the archive when the Secret changes, and a node loads a new certificate by itself.
follow_secret() {
  while sleep 5; do
    [ "$(cksum <"$archive")" = "$version" ] || unpack || true
  done
}

find_node() {
  python3 - "$folder/nodes.yaml" "$host.nodes" <<'PYTHON'
import sys

from consensus.protocol import topology_file

[node] = (node for node in topology_file.load(sys.argv[1]).nodes.values() if node.host == sys.argv[2])
print(node.id)
PYTHON
}

command=$1
shift
case $command in
  node)
    rm -f /tmp/health
    unpack
    node=$(find_node)
    follow_secret &
    exec paxos-bank node --topology "$folder/nodes.yaml" --node "$node" --listen "*" --data-dir /data --health-file /tmp/health
    ;;
  site)
    unpack
    # On ::, the site also accepts IPv4.
    if [ -e /proc/net/if_inet6 ]; then address=::; else address=0.0.0.0; fi
    exec paxos-bank site --topology "$folder/nodes.yaml" --host $address --port 8000 --data-dir /data
    ;;
  alive | votes)
    read -r written readiness </tmp/health
    [ $(($(date +%s) - written)) -le 10 ] || { echo "the node does not respond" >&2; exit 1; }
    [ "$command" = alive ] || [ "$readiness" = ready ] || { echo "$readiness" >&2; exit 1; }
    ;;
  init)
    [ -d "$folder" ] || unpack
    exec paxos-bank init --topology "$folder/nodes.yaml" --wait 300 "$@"
    ;;
  status | backup | restore | history) exec paxos-bank "$command" --topology "$folder/nodes.yaml" "$@" ;;
  *) exec paxos-bank "$command" "$@" ;;
esac
