#!/usr/bin/env bash
# A Kubernetes with three workers. It runs as process 1 of new namespaces, which have no route out, and ends with
# its standard input. The current folder gets its data and logs, and the folder above has what prepare.sh made.
# The kubelets have no cgroups, so they enforce no limits.
set -euo pipefail
run=$PWD cache=${PWD%/*} gateway=10.244.0.1

network() {
  ip link set lo up
  ip link add pods address 02:00:00:00:00:01 type bridge
  ip address add $gateway/16 dev pods
  ip link add plug type veth peer name socket # a bridge without a port is down
  ip link set plug master pods up
  ip link set socket up
  ip link set pods up
  ip route add 10.96.0.0/16 dev pods
  echo 1 | tee /proc/sys/net/ipv4/ip_forward >/proc/sys/net/bridge/bridge-nf-call-iptables
  printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' $gateway >resolv.conf
  mount --bind resolv.conf /etc/resolv.conf
}

control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,1,system:masters" >tokens.csv
  openssl genrsa -out accounts.key 2048
  kubectl config set-cluster test --server https://127.0.0.1:6443 --insecure-skip-tls-verify
  kubectl config set-credentials admin --token "$token"
  kubectl config set-context test --cluster test --user admin
  kubectl config use-context test
  etcd --data-dir etcd --unsafe-no-fsync &>etcd.log &
  setsid kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir certificates --advertise-address $gateway \
    --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --token-auth-file tokens.csv --authorization-mode RBAC --kubelet-preferred-address-types InternalIP &>api.log &
  until kubectl get --raw /readyz &>/dev/null; do sleep 1; done
  local common=(--kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0)
  kube-scheduler "${common[@]}" &>scheduler.log &
  kube-controller-manager "${common[@]}" --service-account-private-key-file accounts.key \
    --flex-volume-plugin-dir "$run/plugins" --root-ca-file certificates/apiserver.crt &>controllers.log &
  cat >proxy.yaml <<END
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
clientConnection: {kubeconfig: $KUBECONFIG}
mode: nftables
hostnameOverride: worker-1
conntrack: {maxPerCore: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
END
  kube-proxy --config proxy.yaml &>proxy.log &
  # As in many clusters, an answer is cached for 30 s, also after its pod has moved.
  cat >Corefile <<END
. {
  bind $gateway
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG test
    ttl 30
  }
  cache 30
}
END
  setsid coredns &>dns.log &
  kubectl apply -f - <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
END
}

# Unpacking takes long and fills gigabytes, so it is done once, and the workers get hard links to the files.
unpack_images() {
  local image number
  printf 'version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri"]\n' >unpack.toml
  containerd --config unpack.toml &>unpack.log &
  until ctr version &>/dev/null; do sleep 1; done
  for image in "$cache"/images/*.tar; do ctr --namespace k8s.io images import "$image"; done
  kill $! && wait $!
  cd /var/lib
  for number in 1 2 3; do
    mkdir worker-$number
    cp -al containerd worker-$number
    cp --parents --remove-destination containerd/*/*.db worker-$number # these change in place
  done
}

worker() { # NUMBER; it needs mounts of its own
  local name=worker-$1 volume
  mkdir -p "$name"/{cni,log} && cd "$name"
  mount -t tmpfs none /run
  mount --bind "/var/lib/$name" /var/lib
  mount --bind log /var/log
  mount --make-rshared /
  cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "$name", "plugins": [{"type": "bridge", "bridge": "pods", "hairpinMode": true,
  "ipam": {"type": "host-local", "routes": [{"dst": "10.96.0.0/16"}], "ranges": [[{"subnet": "10.244.0.0/16",
    "rangeStart": "10.244.$1.2", "rangeEnd": "10.244.$1.250", "gateway": "$gateway"}]]}}]}
END
  cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/paxos-bank:pause"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni = {bin_dir = "$cache/debian/usr/lib/cni", conf_dir = "$PWD/cni"}
END
  setsid containerd --config containerd.toml &>containerd.log &
  until ctr version &>/dev/null; do sleep 1; done
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
port: 1026$1
healthzPort: 0
syncFrequency: 15s # how soon a pod gets a changed Secret; the default is a minute
volumePluginDir: $PWD/plugins
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
localStorageCapacityIsolation: false
makeIPTablesUtilChains: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: "0%"}
clusterDNS: [$gateway]
clusterDomain: cluster.local
resolvConf: ""
END
  for volume in {1..16}; do
    mkdir "volume-$volume"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: $name-$volume}
spec:
  capacity: {storage: 4Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: local
  local: {path: $PWD/volume-$volume}
  nodeAffinity:
    required: {nodeSelectorTerms: [matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$name]}]]}
END
  done | kubectl apply -f -
  exec kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --hostname-override "$name" --node-ip $gateway
}

if [ $# = 1 ]; then worker "$1"; fi
hostname control
for folder in /run /var/lib /var/log; do mount -t tmpfs none $folder; done
network
unpack_images &
unpacking=$!
control_plane
wait $unpacking
# Linux shares the processors between sessions, and each pod has one. So the busy servers get their own too.
for number in 1 2 3; do setsid unshare --mount bash "$0" $number &>worker-$number.log & done
touch started
read -r
