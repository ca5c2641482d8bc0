# All settings of the chart, with their defaults. docs/operations/kubernetes.md explains how to use them.

image:
  # Required. Build deploy/Containerfile, and push the image to your registry. Write its name without a tag.
  repository: ""
  # If empty, the appVersion of the chart. To pin a digest, write TAG@sha256:DIGEST.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of secrets.
  pullSecrets: []

# Replaces the name of the release in the names of all objects. Do not change it after the installation.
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
  # To set or unset it after the installation, follow "Add TLS later" in the docs.
  secret: ""
  # Only certificates with this host name can act as members.
  memberName: member.tenure.invalid
  # Set it to false if clients have no certificates.
  requireClientCertificates: true

# The login for backups, for the check after the installation, and for `kubectl exec`. Its user needs the role root.
login:
  # A secret with tls.crt and tls.key. The common name is the user.
  certificateSecret: ""
  # A secret with username and password.
  passwordSecret: ""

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

agent:
  enabled: false
  # Required. A secret with the tokens admin, read, app and sessions.
  tokenSecret: ""
  # A secret with tls.crt and tls.key, for HTTPS.
  tlsSecret: ""
  # Required without tlsSecret. Anyone on the network can then read the tokens.
  allowPlainHttp: false
  # The agent's login to the cluster, in the same form as above.
  login:
    certificateSecret: ""
    passwordSecret: ""
  # The networks to which health checks may connect, such as that of your pods.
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
