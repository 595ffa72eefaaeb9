image:
  # Built from deploy/Dockerfile, and pushed to where the nodes find it.
  repository: rainband
  # Empty: the chart's appVersion. Use a tag that never changes, or restarts can mix versions.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Settings of all daemons, such as nimbus.supervisor.timeout.secs: 60. `rainband config` lists them.
# Those of topologies apply to what is submitted from a pod, and override what its program says.
# The chart sets log.format: json and log.to.output: true, unless you name them here.
config: {}

keys:
  # A Secret with the cluster.key of `rainband keygen`. Empty: the chart makes a key once, and keeps it.
  existingSecret: ""

# An account of your own, for example with a cloud role. rainband never calls the Kubernetes API.
# Each role can name another one. Workers get the variables of a cloud role only with a setting such as
# supervisor.worker.env: "AWS_*".
serviceAccountName: ""

# These two meet the restricted Pod Security Standard.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

zookeeper:
  # Such as zookeeper://zk-0.zk:2181,zk-1.zk:2181/rainband. Empty: one Nimbus, with SQLite on its volume.
  # Set autopurge.purgeInterval=1 on its servers. Otherwise their transaction logs grow until the disk is full.
  url: ""

# nimbus, supervisor, ui, drpc, pools and jobs also take config, image, serviceAccountName, env, volumes, volumeMounts,
# podAnnotations, podLabels, nodeSelector, tolerations, affinity, priorityClassName and podPatch.
# podPatch is merged into the pod's template, so it has `metadata` and `spec`. Containers, volumes and variables are
# merged by name. The main container is named nimbus, supervisor, ui, drpc or submit.
nimbus:
  # More than one need zookeeper.url.
  replicas: 1
  port: 6627
  # Code and savepoints. Each move of state leaves a copy here for ten minutes, so allow for one per supervisor.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 250m, memory: 512Mi}

supervisor:
  replicas: 3
  slots: 2
  # The port of the probes. The slots have the ports after it, and copies of state use the one before.
  port: 6699
  # How long a pod that stops may take to move its tasks and their state away. 0: it counts as a lost host.
  drainSeconds: 300
  # Names of Secrets. context.secret(KEY) reads their entries.
  secrets: []
  # Named resources for components, such as gpu: 1. cpu is the pod's request and memory_mb its limit, unless given here.
  offers: {}
  # It holds the checkpoints of the pod's workers, and copies of another pod's.
  storage: {size: 10Gi, className: ""}
  resources:
    requests: {cpu: 1, memory: 2Gi}
    limits: {memory: 2Gi}

# Further kinds of supervisors by name, each with what differs from `supervisor`.
pools: {}

# Topologies by name. Once the pods have rolled out, each upgrade submits the new ones and deploys the changed ones,
# with their state. One that you remove here keeps running.
jobs: {}
#  orders:
#    target: orders.py              # FILE[:NAME] or MODULE[:NAME], as for `rainband submit`
#    files: {orders.py: "..."}      # its project. Or name an `image` with the code, and a `workingDir`
#    name: ""                       # of the topology, if it differs from the key
#    args: []
#    config: {topology.parallelism: 2}   # like -p 2: two workers, and two tasks wherever the results stay the same
#    requirements: [requirements.txt]
#    options: [--verify=30]         # further options of `rainband submit`
#    stateChanges:                  # applied only by the first deploy with this version
#      {version: v2, drop: [count.old], rename: {count.sum: count.total}, keep: [], skipUnloadable: false}

# Values for the pods of all jobs and for the one that waits for the rollout, such as resources or tolerations.
jobDefaults: {}

ui:
  enabled: true
  # In a cluster with IPv6 only: "::".
  host: 0.0.0.0
  port: 6680
  # The page speaks plain HTTP. Outside a trusted network, keep ClusterIP and use the Ingress with TLS.
  service: {type: ClusterIP, annotations: {}}
  # A Secret with the tokens.json of `rainband token create`. Empty: the chart makes three tokens once, and keeps them.
  existingSecret: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
  # A container beside the page, such as a login proxy, with at least image and ports. The Ingress leads to its first
  # port, and it finds the page at 127.0.0.1. It gets securityContext from above, and can mount the volumes of `ui`.
  proxy: {}
  ingress:
    enabled: false
    host: ""
    className: ""
    # A Secret with the certificate of the host. Empty: the controller must provide TLS in another way.
    tlsSecret: ""
    annotations: {}
  # For the Prometheus Operator.
  serviceMonitor:
    enabled: false
    # Those by which your Prometheus selects monitors.
    labels: {}
    interval: 30s
    # The entry of the tokens' Secret that Prometheus sends. With existingSecret, add a token of the role read to it.
    tokenKey: read

# The servers for the functions that jobs serve. Programs call them at the Service RELEASE-calls, with a token.
# They listen on ui.host, and accept the tokens of the page.
drpc:
  enabled: true
  replicas: 2
  port: 3774
  # Open calls per server. Further ones get 429.
  maxWaiting: 1000
  # The entry of the tokens' Secret that workers of 0.19.0 send. Newer ones use the cluster's key.
  tokenKey: operate
  resources:
    requests: {cpu: 100m, memory: 128Mi}

monitoring:
  # rainband's alert rules, as a PrometheusRule with the labels by which your Prometheus selects rules.
  alerts: {enabled: false, labels: {}}
  # rainband's Grafana dashboard, as a ConfigMap. Without labels, it gets grafana_dashboard: "1".
  dashboard: {enabled: false, labels: {}}

# Lets only the pods of this release connect to each other, and the peers below. It does not limit outgoing connections.
networkPolicy:
  enabled: false
  # Each is a list of peers, such as {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}.
  # They reach the page through ui.proxy, if there is one. Name the controller of the Ingress here.
  visitors: []
  # They reach the page's own port, as Prometheus and other programs with a token do.
  scrapers: []
  # They reach Nimbus, as a deployment pipeline does.
  clients: []
  # They reach the DRPC servers, as the programs that call served functions do.
  callers: []
  # Whole ingress rules for the supervisors' pods, for topologies that listen on a port.
  workerRules: []
