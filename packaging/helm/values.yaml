# Makes `helm install` found a cluster. `helm upgrade` ignores it. Tools that apply the output of `helm template` take
# every run for an installation, so never give it to them.
init: false

image: quorate:latest
imagePullSecrets: []
# Drain and remove members before you lower this.
replicas: 3

# A Secret of your own, with the authority in tls.crt and tls.key, and with master.key. By default the installation
# makes RELEASE-authority.
existingSecret: ""

# Lets a pod with an empty volume take the place of the member that it was. The cluster refuses that while a group would
# have no majority without the old member.
replaceLostDisks: true

# Flags of `quorate serve`, such as `cache-memory: 1GB`, and further names for the certificates, such as a load
# balancer's. A member keeps the settings that it joined with, so to undo one, give it its default value.
settings: {}
certificateHosts: []

storage:
  size: 20Gi
  className: ""
resources:
  requests: {cpu: 500m, memory: 1536Mi}
  limits: {memory: 4Gi}

# Turn this off to try the chart on a single node.
oneMemberPerNode: true
nodeSelector: {}
tolerations: []

# The number of ports from 12400 on that the Service RELEASE-client has. An application takes two.
applicationPorts: 20

# Opens port 2381 to this namespace, such as `monitoring`. Its metrics need no credentials, and name what all applications
# own. Only a NetworkPolicy keeps other pods out, so set this only if your network plugin enforces policies.
metricsNamespace: ""

# Variables for commands in the members' containers, such as the key for `quorate backup s3://…`.
envFrom: []
