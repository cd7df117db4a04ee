#!/bin/sh
# Replaces the nodes' pods without costing a cluster its majority, in the namespace of kubectl's context.
#   rollout.sh pause     stops Kubernetes from replacing pods. Change the StatefulSets after this.
#   rollout.sh resume    replaces the outdated pods, ends the pause, and waits until all pods are ready.
# The rolling update of a parallel StatefulSet deletes a pod even while one with a lower number is down. This script
# evicts pods instead, which the disruption budget refuses then. Both commands can be interrupted and repeated.
set -eu

list() { # KIND FIELDS: prints a line for each object
  kubectl get "$1" --selector app=paxos-bank -o "jsonpath={range .items[*]}$2{'\n'}{end}"
}

set_strategy() {
  names=$(list statefulsets '{.metadata.name}')
  [ -n "$names" ] || { echo "the namespace of kubectl's context has no bank" >&2; exit 2; }
  kubectl patch statefulsets $names --type merge --patch "{\"spec\": {\"updateStrategy\": $1}}"
}

# Until the controller has seen a change, a StatefulSet's status names the revision before it.
read_revisions() {
  while
    revisions=$(list statefulsets '{.metadata.generation} {.status.observedGeneration} {.status.updateRevision}') || exit
    echo "$revisions" | awk '$1 != $2' | grep -q .
  do sleep 1; done
  revisions=$(echo "$revisions" | cut -d ' ' -f 3)
}

read_outdated() {
  pods=$(list pods '{.metadata.name} {.metadata.namespace} {.metadata.labels.controller-revision-hash}')
  outdated=$(echo "$pods" | grep -vwF "$revisions" | sort -r)
}

evict() { # POD NAMESPACE
  eviction="{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}"
  answer=$(echo "$eviction" | kubectl create --raw "/api/v1/namespaces/$2/pods/$1/eviction" -f - 2>&1) && return
  case $answer in
    *"disruption budget"*) echo "$1 waits until the other pods of its cluster are ready" ;;
    *NotFound*) ;; # it has just ended
    *) echo "$answer" >&2; exit 1 ;;
  esac
}

case $* in
  pause) set_strategy '{"type": "OnDelete", "rollingUpdate": null}' ;;
  resume)
    reported=
    while :; do
      read_revisions
      read_outdated
      [ -n "$outdated" ] || break
      waiting=$(echo "$outdated" | while read -r pod namespace _; do evict "$pod" "$namespace"; done)
      [ "$waiting" = "$reported" ] || echo "${waiting:-the last pods are being replaced}"
      reported=$waiting
      sleep 5
    done
    set_strategy null
    kubectl rollout status statefulset --selector app=paxos-bank
    ;;
  *) echo "usage: rollout.sh pause|resume" >&2; exit 2 ;;
esac
