# Give the same file of values to `paxos-bank secret` and to helm.

# The image that was built from config/kubernetes/Containerfile.
image: localhost/paxos-bank:local
imagePullSecrets: []

# The number of Paxos clusters. You can raise it later; the other three are fixed once the Secret exists.
clusters: 3
nodesPerCluster: 3
accounts: 9000
balance: 10

# Whether the nodes of a cluster must be on different workers. If false, they only prefer that.
separateWorkers: true

# On which workers all pods may run, as in a pod's spec.
nodeSelector: {}
tolerations: []

# Whether the first installation forms the bank. Tools that render the chart with `helm template` see every
# deployment as the first, so with them set this to false, and run `pod init` yourself.
init: true

# The storage class of all volumes. Empty means the default class.
storageClass: ""

node:
  # Besides its accounts and its journal, a node keeps up to 256 MiB of history.
  storage: 4Gi
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {memory: 1Gi}

site:
  storage: 4Gi
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}
  # Names of the site besides localhost and those of its Service, for its certificate and its check of the Host header.
  # A name may begin with a wildcard, as in "*.bank.example".
  names: []

clusterDomain: cluster.local
