# All settings of the chart, with their defaults. docs/operations/kubernetes.md explains how to use them.
#
# The chart rejects unknown settings. All pods have a read-only root file system. All but the witnesses meet the Pod Security level
# `restricted`. The chart has no Ingress or PodMonitor, and does not resize the members' volumes. Members serve probes and metrics on
# port 2381, without TLS. A disruption budget limits node drains to one member at a time.
#
# A new cluster forms when all members run, and only once. After the installation, a hook waits until all are healthy. Helm then creates
# the ConfigMap NAME-formed, which sets `--initial-cluster-state existing`, and which `helm uninstall` keeps. The chart never replaces a
# member by itself, because it cannot tell a lost volume from a wrongly mounted one.
#
# - `helm template`: first render with `--no-hooks`. When all members are ready, render with `--show-only templates/formed.yaml` instead.
# - Argo CD uses `helm template`, so it repeats the hooks at each sync, and skips the checks and the backup before an upgrade.
#   The chart cannot tell an installation from an upgrade there. So members request 512Mi.
# - Flux: set the timeout of the HelmRelease to 15m. The restart of each member takes about a minute.
# - OpenShift: set the three IDs in podSecurityContext to null.
# - Service meshes: a sidecar can keep the chart's Jobs from finishing, which blocks the installation and backups. Turn it off with
#   jobLabels or jobAnnotations.
# - cert-manager: its secrets have the right keys. The names and usages of each certificate are below.

image:
  # Required. Build deploy/Containerfile, and push the image to your registry. Write its name without a tag.
  repository: ""
  # If empty, the appVersion of the chart. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Replaces the name of the release in the names of all objects. Do not change it after the installation.
# If empty, NAME is the release name, with -tenure appended unless it contains tenure. The alias of a parent chart replaces tenure in this
# rule. Clients connect to NAME.NAMESPACE.svc, which routes to the members that are ready.
fullnameOverride: ""

# 1, 3, 5 or 7. To change it after the installation, follow "Change the number of members" in the docs.
members: 3
# An upgrade can lower `members` only if this is the old number. It confirms that you have removed the other members from the cluster.
shrinkFrom: 0
# Set it to false for a trial on fewer nodes than members.
oneMemberPerNode: true
# The affinity of the members' pods. The rule for oneMemberPerNode is added to it.
affinity: {}
# DoNotSchedule requires an even spread over zones, and nodes with the label topology.kubernetes.io/zone. Choose it at the installation:
# most volumes cannot leave their zone, so two members that start in one zone stay there.
zoneSpread: ScheduleAnyway
# How long DNS answers are cached in your cluster. Restarts pause between members, so that clients can find the new pods. 0: no pauses.
dnsCacheSeconds: 30
# How long the history of keys is kept, such as 30m, 1h or 7d. A nearly full store keeps less.
retention: 1h
# The limit for keys, leases and history. A full store needs:
# - resources.limits.memory: about 2.5 times the quota, plus 86 MiB, or less with typicalValueBytes
# - storage.size: five times the quota, plus 512 MiB, for the data, a second copy during a snapshot or a restore, and the log
# - backup.storage.size: the quota for each backup that is kept, and for three more
# With less, the chart warns. It refuses a volume below the quota plus 256 MiB, and a memory limit below both 64 MiB and twice the quota.
quotaMiB: 512
# The size of most values, only for this estimate. Values over 256 bytes can leave memory. Keep 0 if the store has mostly leases.
typicalValueBytes: 0
# Refuses an installation or upgrade instead of warning.
strictSizes: false
# Turns strictSizes off.
allowUndersized: false
# More flags of `tenure serve`, such as --log-format=json. They override the chart's settings.
extraArgs: []
# More variables and volumes for the members, in the format of Kubernetes. Use them for a JWT key or a revocation list.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
# For the service NAME.
serviceAnnotations: {}
# There is no CPU limit, because throttling delays heartbeats and renewals. Without requests.memory, a new installation requests three
# times the quota, and an upgrade keeps the current request.
resources:
  requests: {cpu: 100m}
  limits: {memory: 3Gi}
# The volume of each member. Kubernetes does not let you change these settings after the installation.
storage:
  size: 8Gi
  # If empty, the default class.
  className: ""
# Runs idle pods instead of the members and backups, so that you can work on their volumes.
maintenance: false

# See docs/operations/kubernetes.md.
upgrade:
  # Upgrades although members are not ready. The restart of another member can then lose the quorum.
  allowDownMembers: false
  # Upgrades without the backup that backup.enabled takes first.
  skipBackup: false
  # Changes only the last member. The agents and the backups keep their image.
  canary: false
  # Sets --hold-formats, so that you can return to the previous version until you run `tenure upgrade finish`.
  holdFormats: false

# Required without tls.secret. Every pod that can reach the members can then read and change all data.
allowPlainHttp: false

# A NetworkPolicy lets only members connect to port 2380. It has no effect if your network plugin does not enforce policies.
networkPolicy:
  # The policy also lets everyone connect to the other ports of the members. Policies add up, so set this to false if your own policies
  # choose the clients. The chart's policy then allows only the pods of this release, so yours must also allow Prometheus on port 2381.
  allowClients: true

tls:
  # A secret with tls.crt, tls.key and ca.crt. If it is set, members use TLS for clients and for each other.
  # The certificate needs the usages `server auth` and `client auth`, and these names: NAME.NAMESPACE.svc,
  # *.NAME-members.NAMESPACE.svc.CLUSTER_DOMAIN and memberName. Add any other name that your clients use.
  # To set or unset it after the installation, follow "Add TLS later" in the docs.
  secret: ""
  # Only certificates with this host name can act as members.
  memberName: member.tenure.invalid
  # Set it to false if clients have no certificates.
  requireClientCertificates: true

# The login for backups, for the check after the installation, and for `kubectl exec`. Its user needs the role root.
login:
  # A secret with tls.crt and tls.key. The common name is the user. It needs the usage `client auth`.
  certificateSecret: ""
  # A secret with username and password.
  passwordSecret: ""

# The job runs `tenure snapshot rotate`, which verifies the new file before it deletes old ones. It also runs after the installation, and
# after each upgrade that changes it. The files have names such as NAME_20261226T061700Z.backup. Each upgrade first saves
# NAME-before-upgrade_TIME.backup, and the newest two of these are kept.
backup:
  enabled: false
  # In cron format and UTC.
  schedule: "17 * * * *"
  # The number of newest backups to keep.
  keep: 24
  # Also keeps the newest backup of each of this many hours, days and weeks.
  hours: 0
  days: 0
  weeks: 0
  # Copies the backups with rclone after each run. It never deletes a copy.
  upload:
    # A path of rclone, such as s3:BUCKET/tenure. If empty, nothing is copied.
    destination: ""
    # An image with rclone, with its tag.
    image: ""
    # A secret with rclone's variables, such as RCLONE_CONFIG_S3_TYPE.
    secret: ""
  # For the backup and for the upload.
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # A PersistentVolumeClaim of your own. If empty, the chart creates one.
  existingClaim: ""
  storage:
    size: 16Gi
    className: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}

# See docs/operations/kubernetes.md. The main agent has the node name NAME-agent, and keeps its registrations on a volume. Restart
# the agents after you change their tokens or password. The console shows what the agent's user may read.
agent:
  enabled: false
  # A second agent with the same settings, but without a volume. It serves DNS and the service NAME-agent-any while the main agent is down.
  spare: true
  # Required. A secret with the tokens admin, read, app and sessions.
  tokenSecret: ""
  # Whether this secret also has the token kv, for Consul's keys and sessions. Otherwise, callers need the admin token for them.
  kvToken: false
  # A secret with tls.crt and tls.key, for HTTPS. It needs the usage `server auth`, and the host names that callers use:
  # NAME-agent.NAMESPACE.svc, NAME-agent-any.NAMESPACE.svc, and localhost for `kubectl port-forward`.
  tlsSecret: ""
  # Required without tlsSecret. Anyone on the network can then read the tokens.
  allowPlainHttp: false
  # The agent's login to the cluster, in the same form as above.
  login:
    certificateSecret: ""
    passwordSecret: ""
  # The networks to which health checks may connect, such as that of your pods. Anyone with the app token can probe them.
  checkNetworks: []
  # Also listens on IPv6, which is required if pods have no IPv4 address. Members do this by themselves.
  ipv6: false
  # Serves DNS on port 8600. DNS has no authentication.
  dns: false
  # Serves xDS on port 8502, for Envoy and gRPC. Clients need the app or read token, and TLS if tlsSecret is set.
  xds: false
  # How long instances stay healthy while the agent is down. A new pod should start within two thirds of this time. After the death of
  # a node, Kubernetes needs up to eight minutes to move the volume. A TTL check shortens this time for its instance.
  ttl: 15m
  # If set, such as to 45s, instances turn critical once their agent has been down for this time. DNS can then omit them, even those
  # that work. ttl still decides when they are removed, and a longer time than ttl has no effect.
  criticalAfter: ""
  # More flags of `tenure agent`, such as --allow-host=tenure.example.com. The spare does not get --node and --services.
  extraArgs: []
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []
  # For both services of the agents.
  serviceAnnotations: {}
  storage:
    size: 1Gi
    className: ""
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1Gi}

# Runs an agent on each node, which ends the leases of crashed processes at once. It does not need agent.enabled. Its socket is in the
# node's directory /run/tenure-witness/NAMESPACE/NAME, so the namespace needs the Pod Security level `privileged`. See "Run witnesses" in
# docs/operations/kubernetes.md.
witness:
  enabled: false
  # Required only with tls.requireClientCertificates. The certificate's user needs no permissions, and need not exist.
  login:
    certificateSecret: ""
  # The networks of your pods. A witness ends the lease of an instance only if its address is in one of them, and its port is closed.
  checkNetworks: []
  # If empty, witnesses run on all Linux nodes. They tolerate all taints.
  nodeSelector: {}
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}

# These settings apply to all pods. But witnesses ignore nodeSelector and tolerations.
clusterDomain: cluster.local
# Set the IDs to null if your platform assigns them.
podSecurityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
podLabels: {}
podAnnotations: {}
# Only for the pods of Jobs. They override podLabels and podAnnotations.
jobLabels: {}
jobAnnotations: {}
# An existing service account. The pods do not mount its token.
serviceAccountName: ""
nodeSelector: {}
tolerations: []
priorityClassName: ""
