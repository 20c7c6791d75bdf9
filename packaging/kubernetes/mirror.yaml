# A mirror for images on every node. It is in the node's network, and serves only loopback: containerd pulls through
# http://127.0.0.1:5001.
#
#   kubectl create secret generic quorate-mirror --from-literal=ring.key="$(head -c 32 /dev/urandom | base64)"
#   kubectl apply -f mirror.yaml
#
# Before: set `image` and the origin to yours. With IPv6, write [$(NODE_IP)].
apiVersion: v1
kind: Service
metadata:
  name: quorate-mirror-peers
  labels: {app: quorate-mirror}
spec:
  # The name has the addresses of all mirrors, also of those that are starting.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: quorate-mirror}
  ports:
    - {name: ring, port: 2370, protocol: UDP}
    - {name: pieces, port: 2370, protocol: TCP}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: quorate-mirror
  labels: {app: quorate-mirror}
spec:
  selector:
    matchLabels: {app: quorate-mirror}
  template:
    metadata:
      labels: {app: quorate-mirror}
    spec:
      # containerd runs outside the pods' network. Others reach only port 2370, which demands the ring's secret.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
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
            - --origin=127.0.0.1:5001=https://registry.example.com
            - --join=quorate-mirror-peers
            - --peer-address=$(NODE_IP):2370
            - --secret-file=/etc/quorate/ring.key
            - --data-dir=/var/cache/quorate-mirror
            # Raise the volume's limit and the request for storage with it.
            - --max-bytes=10GiB
            - --log-format=json
          env:
            - name: NODE_IP
              valueFrom:
                fieldRef: {fieldPath: status.hostIP}
          ports:
            - {name: ring, containerPort: 2370, protocol: UDP}
            - {name: pieces, containerPort: 2370, protocol: TCP}
          readinessProbe:
            httpGet: {path: /.quorate/health, host: 127.0.0.1, port: 5001}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /.quorate/health, host: 127.0.0.1, port: 5001}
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
