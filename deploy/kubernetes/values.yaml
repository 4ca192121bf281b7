# The values of the chart, with their defaults. The guide "Deploy to Kubernetes" explains how to use them.
# The name of the release is the name of the StatefulSet, so the release `shop` has the pods shop-0, shop-1 and shop-2.

# Required. The image, with a tag that never changes or with a digest.
image: ""

# Required. Where the nodes archive their writes: s3://BUCKET/PREFIX, with a prefix that no other release has. The archive also
# keeps pods that have lost their volumes from starting an empty cluster.
archive: ""

# The name of a Secret whose keys become environment variables: AWS_REGION, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, and your own.
secret: ""

# The name of the Secret with tls.crt, tls.key and ca.crt. Default: RELEASE-tls, which make-certificate.sh creates.
tlsSecret: ""

# How many nodes there are, from 3 to 7. Each needs a machine of its own. Three survive the loss of one, and five the loss of two.
replicas: 3

# Whether the image is that of the key-value store. Otherwise it is an application, which reads RAFT_OPTIONS, ARCHIVE and RESTORE.
store: false

# For an application: the port of its web server, which must answer /readyz. It is passed as PORT, and the Service RELEASE-http leads
# there. 0 if it has none.
webPort: 0

# Further options of NodeRaft.layer, such as config, preferredLeader or http.allowedHosts. They are merged into RAFT_OPTIONS, and checked when a pod starts.
options: {}

# Further arguments of the image's entry point. For the store, these are flags of `effect-raft serve`, such as --quota.
args: []

# Further environment variables, as NAME: "value". Kubernetes replaces $(OTHER) in a value by that variable, and $$ by $.
env: {}

# After the loss of all volumes: the history to restore. The runbook has the steps. The value can stay once it is used.
restore: ""

# Keeps the pods up with their volumes, but without a node, so that `effect-raft recover` can work on the data.
maintenance: false

# The memory of each pod, in Mi or Gi. The store sets its quota to what fits: a third of what is left after 512Mi.
memory: 2Gi

# The CPU that each pod reserves. There is no limit, because a throttled node pauses, and can lose its leadership.
cpu: 500m

# The volume of each pod. A SQL database may use a quarter of it, so 10Gi hold 2.5 GiB. To enlarge it later, follow the runbook.
# Default class: that of the cluster.
storage:
  size: 10Gi
  className: ""

# How long a pod may take to stop. It needs that only while another node is down, and gives up 30 seconds before the end.
gracePeriodSeconds: 300

# Where a node and its web server (LISTEN_HOST) listen. Set "[::]" if the pods use IPv6.
listenHost: 0.0.0.0

# Merged into the pod template: annotations, labels, priorityClassName, imagePullSecrets, nodeSelector, tolerations, volumes and so on.
# Lists are appended to the chart's. But the container `node`, the volumes `tls` and `tmp`, and the spread over zones are merged.
# "" removes a field that the chart sets, such as runAsUser, runAsGroup and fsGroup of spec.securityContext, which are 12345.
podTemplate: {}

# The service account's annotations, which can name a role of your cloud in place of AWS_ keys.
serviceAccountAnnotations: {}

# Replaces the release's name in all names, for example if this chart is a dependency of another. Never change it after the installation.
fullnameOverride: ""
