# docs/operate/kubernetes.md is the guide to this chart.

# The text of exchange.toml, as `exchange init DIR --tls` writes it:
#   --set-file configuration=DIR/exchange.toml
# The chart replaces data_dir, base_port, [addresses] and the paths of certificates. Of [addresses]
# it keeps feed_receivers and monitoring_hosts. It drops tuning.cores and tuning.other_cores,
# because the kubelet assigns the cores.
configuration: ""

# Files beside exchange.toml, by name: --set-file 'files.symbols\.csv=DIR/symbols.csv'
files: {}

image:
  repository: replicated-exchange  # built from deploy/Dockerfile
  tag: ""  # default: the chart's appVersion
  digest: ""  # replaces the tag
  pullPolicy: IfNotPresent
  pullSecrets: []  # names

clusterDomain: cluster.local

# true: no client depends on one machine. The FIX gateways, the drop copy gateway and the post-trade
# process each get a spare, and every other kind that clients use gets at least two pods. They are
# spread by node.topologyKey.
spares: false

# true: each pod mounts its files and runs no process, for a restore or a rescue.
maintenance: false

# Data at rest. The chart encrypts nothing itself.
encryption:
  required: false  # true sets require_encryption in exchange.toml: no process starts on plain storage
  # The volumes that you know to be encrypted; this replaces encrypted_volumes. /data: the claims of
  # all pods. /mirror: that of kyc.personalData. /tmp: the disks of the machines.
  volumes: []

# The certificates with which the processes meet each other. Each is a Secret POD-tls with tls.crt,
# tls.key and ca.crt.
certificates:
  # generated: Helm makes them, and keeps the authority in the Secret RELEASE-authority.
  # cert-manager: `issuer` signs them. existing: you create the Secrets.
  source: generated
  issuer: {name: "", kind: Issuer}
  days: 730

# The certificate that gateways and pages present to clients.
clientTls:
  enabled: true  # false needs allow_plaintext_on_network in exchange.toml
  secretName: ""  # a Secret with tls.crt and tls.key; "": one from certificates.source
  hosts: []  # the names and IP addresses under which clients reach the exchange

# A Secret with the keys that the pages share (`keys` in processes.yaml), each 64 hexadecimal
# digits. "": Helm makes the Secret RELEASE-keys.
keysSecretName: ""

# Operators besides tls.operator of exchange.toml. Each gets a certificate, and a pod in which
# commands run in that name.
operators: []

# These need the custom resources of the Prometheus Operator.
monitoring:
  podMonitor: false  # also needs networkPolicy.monitoring
  interval: 5s  # between two scrapes
  # The text of exchange-rules.yml, as `exchange cluster monitoring DIR` writes it. "": no PrometheusRule.
  #   --set-file monitoring.rules=DIR/exchange-rules.yml
  rules: ""
  name: ""  # the label `exchange`; default: the name of the release
  labels: {}  # of both objects, by which your Prometheus selects them

# These replace webhook_secret_file and mirrors in [kyc] of exchange.toml.
kyc:
  # A Secret with the key kyc.secret, from `exchange compliance kyc secret`. Only web gateways mount it.
  webhookSecretName: ""
  # The pod RELEASE-personal-data-1, in which `exchange compliance kyc store` and `erase` run.
  personalData:
    enabled: false
    operator: ""  # in whose name they run, one of `operators`; default: tls.operator
    # No backup has the keys of this data. Put the two volumes on different, encrypted disks.
    storage: {size: 1Gi, className: ""}
    mirror: {size: 1Gi, className: ""}

networkPolicy:
  enabled: true
  # Each list has peers as in a NetworkPolicy.
  clients: []  # of order entry and market data; []: anybody
  operators: [{podSelector: {}}]  # of the operations page; []: only the exchange's pods
  monitoring: []  # of /metrics and /status; []: only the exchange's pods
  hosts: []  # the networks (CIDR) of the machines, for node.hostNetwork

# Each kind of process below takes all of these keys.
defaults:
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 1Gi}
  storage: {size: 20Gi, className: ""}
  service: {type: ClusterIP, annotations: {}}
  # Names of Secrets. Each of their keys becomes a private file in /run/exchange/secrets.
  secrets: []
  env: []
  egress: []  # rules as in a NetworkPolicy, besides DNS and the exchange's pods
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  serviceAccountName: ""  # of your own, such as one with an IAM role for the archive
  podAnnotations: {}

node:
  replicas: 3  # or 5; fixed after the installation
  # No two nodes share a value of this label. topology.kubernetes.io/zone survives a zone's loss.
  topologyKey: kubernetes.io/hostname
  hostNetwork: false
  # With whole CPUs and equal limits, the kubelet's static CPU manager reserves cores.
  resources:
    requests: {cpu: "2", memory: 3Gi}
    limits: {cpu: "2", memory: 3Gi}
  storage: {size: 100Gi}
relay:  # runs if exchange.toml has [[partitions]]
  replicas: 2
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 256Mi}
  storage: {size: 1Gi}
fix:
  replicas: 1  # each has its own Service, because a session belongs to one gateway
ouch:
  replicas: 2
web:
  replicas: 2
  maxReplicas: 0  # unless 0, a HorizontalPodAutoscaler keeps the number between the two
  targetCPUUtilizationPercentage: 70  # the average that it aims at, of resources.requests.cpu
dropCopy: {}  # runs if exchange.toml has [[drop_copy_sessions]]
marketData:
  replicas: 1
  storage: {size: 40Gi}
fixMarketData:
  replicas: 1
  storage: {size: 1Gi}
router:
  replicas: 0  # 1 if exchange.toml has [[venues]]
  storage: {size: 1Gi}
  egress: [{}]  # everywhere: the other venues
postTrade:
  replicas: 1
  storage: {size: 100Gi}
  egress: [{}]  # everywhere: PostgreSQL, Kafka, S3, mail, and the webhooks of users
operations:
  replicas: 1
  storage: {size: 1Gi}
