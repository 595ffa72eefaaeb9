#!/usr/bin/env bash
# cluster.sh FOLDER: runs a single-node Kubernetes until it is terminated. Needs root and cgroups version 1.
# FOLDER has the images, and the programs that cluster.py unpacks. Kubernetes and Helm are on the PATH.
# The file FOLDER/run/ready appears once the cluster can be used.
#
# The cluster has its own network, mount, process, IPC, host name and cgroup namespaces, and no route out of them.
# Its cgroups are below the caller's. Apart from FOLDER, it sees the machine's files and kernel settings read-only.
# There is no kube-proxy, so a ClusterIP leads nowhere. Headless Services, `exec`, `cp` and `port-forward` work.
set -euo pipefail
NODE=10.88.0.1
CONTROLLERS=(cpu cpuacct cpuset memory devices freezer blkio pids systemd)

outside() {
    FOLDER=$(realpath "$1")
    export FOLDER RUN=$FOLDER/run
    exec 9>"$FOLDER/lock" && flock 9
    rm -rf --one-file-system "$RUN" && mkdir -p "$RUN"/{lib/kubelet,log,tmp,cni,volumes,sysctl}
    groups=()
    trap remove_groups EXIT
    for name in "${CONTROLLERS[@]}"; do
        parent=/sys/fs/cgroup/$name$(sed -nE "s/^[0-9]+:(name=)?$name://p" /proc/self/cgroup)
        group=$parent/rainband-kubelet-$$
        mkdir "$group" && groups+=("$group")
        case $name in
            cpuset) for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$group/$file"; done ;;
            memory) echo 5G >"$group/memory.limit_in_bytes" ;;
            cpu) echo 3072 >"$group/cpu.shares" ;;  # as much as three processes
        esac
    done
    (
        for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
        exec unshare --net --mount --pid --ipc --uts --cgroup --propagation private --fork --kill-child --mount-proc \
            env -i FOLDER="$FOLDER" RUN="$RUN" PATH="$PATH" bash "$0" --inside 9>&-
    ) &
    holder=$!
    trap 'kill -KILL $holder' INT TERM
    wait $holder 2>/dev/null
}

remove_groups() {
    for group in "${groups[@]}"; do
        for _ in {1..100}; do find "$group" -depth -type d -exec rmdir {} + 2>/dev/null && break; sleep 0.2; done
    done
}

contain() {
    [ $$ = 1 ] || { echo "not in a namespace of its own" >&2; exit 2; }
    hostname node
    umount --recursive /sys
    mount -t sysfs -o ro none /sys
    mount -t tmpfs none /sys/fs/cgroup
    for name in "${CONTROLLERS[@]}"; do  # in this namespace, the root of each is our own group
        mkdir /sys/fs/cgroup/$name
        mount -t cgroup -o "${name/systemd/none,name=systemd}" none /sys/fs/cgroup/$name
    done
    # Of the kernel's settings, only those of our own network stay writable.
    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys
    # By default, the kubelet sets these for the whole machine. It gets private files instead.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=$RUN/sysctl/$(basename "${setting%=*}")
        echo "${setting#*=}" >"$file" && mount --bind "$file" "/proc/sys/${setting%=*}"
    done
    mount --bind /dev/null /dev/kmsg
    mount --bind "$FOLDER" "$FOLDER"
    mount --bind "$RUN/lib" /var/lib
    mount --bind "$RUN/log" /var/log
    mount -t tmpfs none /run
    mount -t tmpfs none /dev/shm
    mount --make-shared /var/lib
    mount -o remount,bind,ro /
    ip link set lo up
    ip link add cni0 address 02:00:00:00:00:01 type bridge
    ip address add $NODE/24 dev cni0
    ip link set cni0 up
}

configure() {
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >tokens
    openssl genrsa -out accounts.key 2048 2>/dev/null
    (umask 077; cat >kubeconfig) <<END
apiVersion: v1
kind: Config
current-context: own
clusters: [{name: own, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $RUN/apiserver.crt}}]
users: [{name: own, user: {token: "$token"}}]
contexts: [{name: own, context: {cluster: own, user: own, namespace: streams}}]
END
    cat >cni/10-pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "ipMasq": false,
  "ipam": {"type": "host-local", "ranges": [[{"subnet": "${NODE%.1}.0/24", "gateway": "$NODE"}]]}}]}
END
    cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.internal.v1.tracing",
  "io.containerd.tracing.processor.v1.otlp", "io.containerd.snapshotter.v1.aufs", "io.containerd.snapshotter.v1.btrfs",
  "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.zfs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$FOLDER/debian/usr/lib/cni", conf_dir = "$RUN/cni"}
END
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $NODE
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
cgroupDriver: cgroupfs
protectKernelDefaults: true
makeIPTablesUtilChains: false
oomScoreAdj: 0
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
clusterDomain: cluster.local
clusterDNS: [$NODE]
resolvConf: ""
volumePluginDir: $RUN/tmp/plugins
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
syncFrequency: 10s
END
    # With the usual cache, but without forwarding.
    cat >Corefile <<END
.:53 {
    bind $NODE
    errors
    kubernetes cluster.local {
        kubeconfig $RUN/kubeconfig
        ttl 30
    }
    cache 30
}
END
}

volumes() {
    echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
      metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}'
    for number in {1..8}; do
        mkdir volumes/$number
        echo "---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: volume-$number}, spec: {storageClassName: local,
  capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], local: {path: $RUN/volumes/$number},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}"
    done
}

serve() { "$@" >"$RUN/log/$(basename "$1").log" 2>&1 & }

await() {
    for _ in {1..180}; do "$@" >/dev/null 2>&1 && return; sleep 0.5; done
    echo "timed out waiting for: $*. See $RUN/log" >&2
    exit 2
}

inside() {
    export PATH=$FOLDER/debian/usr/bin:$PATH:/usr/sbin:/sbin
    export HOME=$RUN TMPDIR=$RUN/tmp KUBECONFIG=$RUN/kubeconfig
    contain
    cd "$RUN"
    configure
    serve containerd --config containerd.toml
    serve etcd --unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379
    serve kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=$NODE \
        --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC --service-cluster-ip-range=10.89.0.0/24 \
        --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
        --service-account-issuer=https://127.0.0.1 --endpoint-reconciler-type=none \
        --kubelet-preferred-address-types=InternalIP
    await ctr version
    for image in "$FOLDER"/images/*.tar; do ctr --namespace k8s.io images import "$image" >/dev/null; done
    await test -s apiserver.crt
    await kubectl get --raw /readyz
    serve kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 \
        --flex-volume-plugin-dir="$RUN/tmp/plugins" --pvclaimbinder-sync-period=2s
    serve kube-scheduler --kubeconfig=kubeconfig --leader-elect=false --secure-port=0
    serve kubelet --kubeconfig=kubeconfig --config=kubelet.yaml --node-ip=$NODE
    serve coredns -conf Corefile
    kubectl create namespace streams >/dev/null
    kubectl label namespace streams pod-security.kubernetes.io/enforce=restricted >/dev/null
    volumes | kubectl create --validate=false -f - >/dev/null
    await kubectl wait --for=condition=Ready node/node --timeout=1s
    await kubectl get serviceaccount default
    touch ready
    wait  # when this first process of the namespace ends, the kernel ends all others
}

if [ "$1" = --inside ]; then inside; else outside "$@"; fi
