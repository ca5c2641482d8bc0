# All settings of the chart, with their defaults. docs/operations/kubernetes.md explains how to use them.
#
# The chart rejects unknown settings. All pods have a read-only root file system, and meet the Pod Security level `restricted`. The chart
# has no Ingress, NetworkPolicy or PodMonitor, and does not resize volumes. Members serve probes and metrics on port 2381, without TLS. A
# disruption budget limits node drains to one member at a time.
#
# Members with empty volumes can form a cluster only once. After the installation, a hook waits until all are healthy. Helm then creates
# the ConfigMap NAME-formed, which sets `--initial-cluster-state existing`, and which `helm uninstall` keeps. The chart never replaces a
# member by itself, because it cannot tell a lost volume from a wrongly mounted one.
#
# - `helm template`: first render with `--no-hooks`. When all members are ready, render with `--show-only templates/formed.yaml` instead.
# - Argo CD uses `helm template`, so it repeats the hooks at each sync, and skips the check of upgrades.
# - OpenShift: set the three IDs in podSecurityContext to null.
# - Service meshes: a sidecar can keep the chart's Jobs from finishing, which blocks the installation and backups.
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
# How long the history of keys is kept, such as 30m, 1h or 7d.
retention: 1h
# The limit for keys, leases and history. Members need three times as much memory, plus 1 GiB. With less, they refuse writes earlier.
# The chart refuses a memory limit below twice the quota, and a volume below the quota plus 256 MiB.
quotaMiB: 512
# More flags of `tenure serve`, such as --log-format=json. They override the chart's settings.
extraArgs: []
# There is no CPU limit, because throttling delays heartbeats and renewals.
resources:
  requests: {cpu: 100m, memory: 512Mi}
  limits: {memory: 3Gi}
# The volume of each member. Kubernetes does not let you change these settings after the installation.
storage:
  size: 8Gi
  # If empty, the default class.
  className: ""
# Runs idle pods instead of the members and backups, so that you can work on their volumes.
maintenance: false

tls:
  # A secret with tls.crt, tls.key and ca.crt. If it is set, members use TLS for clients and for each other.
  # The certificate needs the usages `server auth` and `client auth`, and these names: NAME.NAMESPACE.svc,
  # *.NAME-members.NAMESPACE.svc.cluster.local and memberName. Without TLS, every pod that can reach port 2380 can act as a member.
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

# The job also runs after the installation, and after each upgrade that changes it. It verifies the new file before it deletes old ones.
# The files have names such as tenure_20261226T061700Z.backup.
backup:
  enabled: false
  # In cron format and UTC.
  schedule: "17 * * * *"
  # The number of backups to keep. The volume needs space for one more.
  keep: 24
  # A PersistentVolumeClaim of your own. If empty, the chart creates one.
  existingClaim: ""
  storage:
    size: 16Gi
    className: ""
  # The verification loads the whole backup into memory.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 2Gi}

# The agent's node name is NAME-agent, and it keeps its registrations on a volume. Its API is unavailable while it restarts. Restart it
# after you change one of its secrets. The console shows what the agent's user may read.
agent:
  enabled: false
  # Required. A secret with the tokens admin, read, app and sessions.
  tokenSecret: ""
  # Whether this secret also has the token kv, for Consul's keys and sessions. Otherwise, callers need the admin token for them.
  kvToken: false
  # A secret with tls.crt and tls.key, for HTTPS. It needs the usage `server auth`, and the host names at which callers reach the agent.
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
  # How long instances stay healthy while the agent is down. A new pod should start within two thirds of this time.
  ttl: 1m
  # More flags of `tenure agent`, such as --allow-host=tenure.example.com.
  extraArgs: []
  storage:
    size: 1Gi
    className: ""
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1Gi}

# These settings apply to all pods.
clusterDomain: cluster.local
# Set the IDs to null if your platform assigns them.
podSecurityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
