# A mirror for files on every node, in the pods' network. Pods download through http://quorate-mirror:5002, on their own node.
#
# Applying this gives pods whatever the origin grants to the mirrors' addresses. If your network plugin enforces policies,
# these are the pods of the namespaces that you label. Otherwise they are all pods.
#
#   kubectl create secret generic quorate-mirror --from-literal=ring.key="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f mirror-files.yaml
#   kubectl label namespace NAMESPACE quorate-mirror=client
#
# Before: set `image` and the origin to yours. With IPv6, write [$(POD_IP)].
apiVersion: v1
kind: Service
metadata:
  name: quorate-mirror-files-peers
  labels: {app: quorate-mirror-files}
spec:
  # The name has the addresses of all mirrors, also of those that are starting.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: quorate-mirror-files}
  ports:
    - {name: ring, port: 2370, protocol: UDP}
    - {name: pieces, port: 2370, protocol: TCP}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-mirror
  labels: {app: quorate-mirror-files}
spec:
  internalTrafficPolicy: Local
  selector: {app: quorate-mirror-files}
  ports:
    - {name: files, port: 5002}
---
# A client of port 5002 gets what the origin grants to the mirror's address, so only the namespaces with the label
# quorate-mirror=client are admitted.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate-mirror-files
spec:
  podSelector:
    matchLabels: {app: quorate-mirror-files}
  ingress:
    - ports: [{port: 2370, protocol: UDP}, {port: 2370, protocol: TCP}]
      from:
        - podSelector:
            matchLabels: {app: quorate-mirror-files}
    - ports: [{port: 5002}]
      from:
        - namespaceSelector:
            matchLabels: {quorate-mirror: client}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: quorate-mirror-files
  labels: {app: quorate-mirror-files}
spec:
  selector:
    matchLabels: {app: quorate-mirror-files}
  template:
    metadata:
      labels: {app: quorate-mirror-files}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "5002"
        prometheus.io/path: /.quorate/metrics
    spec:
      tolerations:
        - {operator: Exists, effect: NoSchedule}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      automountServiceAccountToken: false
      enableServiceLinks: false
      containers:
        - name: mirror
          image: quorate:latest
          args:
            - mirror
            - --origin=$(POD_IP):5002=https://models.example.com
            - --join=quorate-mirror-files-peers
            - --peer-address=$(POD_IP):2370
            - --secret-file=/etc/quorate/ring.key
            - --data-dir=/var/cache/quorate-mirror
            # Raise the volume's limit and the request for storage with it.
            - --max-bytes=10GiB
            - --log-format=json
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: {fieldPath: status.podIP}
          ports:
            - {name: ring, containerPort: 2370, protocol: UDP}
            - {name: pieces, containerPort: 2370, protocol: TCP}
            - {name: files, containerPort: 5002}
          readinessProbe:
            httpGet: {path: /.quorate/health, port: files}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /.quorate/health, port: files}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 100m, memory: 192Mi, ephemeral-storage: 12Gi}
            # The page cache counts, too, and serves the pieces that many peers want.
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: cache, mountPath: /var/cache/quorate-mirror}
            - {name: secret, mountPath: /etc/quorate, readOnly: true}
      volumes:
        - name: cache
          emptyDir: {sizeLimit: 12Gi}
        - name: secret
          secret: {secretName: quorate-mirror}
