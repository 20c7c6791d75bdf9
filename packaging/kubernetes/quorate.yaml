# Three members with TLS and authentication, each on a node and a volume of its own. They only ever join a cluster, so none
# can found a second one after the loss of its volume. See docs/operate/install.md for the Secrets and for init.yaml, which
# come first.
#
#   kubectl apply -f quorate.yaml
#
# Before: set `image` to yours, and the size of the volumes. Names and addresses follow from the names of the pods.
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app: quorate}
spec:
  # Gives each pod a name, such as quorate-0.quorate, also while it is not ready: members must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: quorate}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
    - {name: s3, port: 9000}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
    - {name: cache, port: 6379}
---
apiVersion: v1
kind: Service
metadata:
  name: quorate-client
  labels: {app: quorate}
spec:
  selector: {app: quorate}
  ports:
    - {name: client, port: 2379}
    - {name: s3, port: 9000}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
    - {name: cache, port: 6379}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quorate
spec:
  podSelector:
    matchLabels: {app: quorate}
  ingress:
    # These ports demand credentials.
    - ports: [{port: 2379}, {port: 2382, endPort: 65535}]
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app: quorate}
    # Metrics need none, and name what all applications own.
    - ports: [{port: 2381}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  # Three members survive the loss of one.
  maxUnavailable: 1
  selector:
    matchLabels: {app: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
  labels: {app: quorate}
spec:
  serviceName: quorate
  replicas: 3
  # A member is ready once a majority runs, so they must not wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: quorate}
  template:
    metadata:
      labels: {app: quorate}
      # annotations: {prometheus.io/scrape: "true", prometheus.io/port: "2381"}
    spec:
      # On a cluster with one node, to try it out, leave the affinity out.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: quorate}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      enableServiceLinks: false
      initContainers:
        # This does nothing if the volume has a configuration.
        - name: join
          image: quorate:latest
          args:
            - join
            - quorate-0.quorate.$(NAMESPACE).svc,quorate-1.quorate.$(NAMESPACE).svc,quorate-2.quorate.$(NAMESPACE).svc
            - --no-start
            - --wait=10m
            # The cluster refuses this while a group would have no majority without the old member.
            - --replace-lost-disk
            - --data-dir=/data/member
            - --name=$(POD)
            - --address=$(POD).quorate.$(NAMESPACE).svc
            - --authority-cert=/etc/quorate/tls.crt
            - --authority-key=/etc/quorate/tls.key
          env:
            - &pod {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - &namespace {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: authority, mountPath: /etc/quorate, readOnly: true}
      containers:
        - name: quorate
          image: quorate:latest
          # The member is set up, so this only serves. Unlike `serve`, it lets --set override the configuration.
          args:
            - join
            - quorate-client
            - --data-dir=/data/member
            - --address=$(POD).quorate.$(NAMESPACE).svc
            - --set=certificate-hosts=quorate-client,quorate-client.$(NAMESPACE).svc,localhost
            # Metrics name what all applications own, and only the NetworkPolicy guards their port. If your network plugin
            # enforces policies, write http://0.0.0.0:2381 here, and enable the pods' annotations.
            - --set=listen-metrics-urls=
            # For all caches together. Raise the memory's request and limit with it.
            - --set=cache-memory=1GB
            # For blocks on a volume of their own, enable this and the two entries named `blocks` before the first start:
            # - --set=files-dir=/blocks/files
          env:
            - *pod
            - *namespace
            # For `kubectl exec`: the image has no shell that could load admin.env.
            - {name: ETCDCTL_ENDPOINTS, value: "https://$(POD).quorate.$(NAMESPACE).svc:2379"}
            - {name: ETCDCTL_CACERT, value: /data/member/tls/ca.pem}
            - {name: ETCDCTL_CERT, value: /data/member/tls/admin.pem}
            - {name: ETCDCTL_KEY, value: /data/member/tls/admin-key.pem}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
            - {name: s3, containerPort: 9000}
            - {name: kafka, containerPort: 9092}
            - {name: amqp, containerPort: 5672}
            - {name: cache, containerPort: 6379}
          # Clients are sent here only while the member can read with a majority. A rolling update, and the disruption
          # budget, also wait until it has loaded its caches, and fetched the blocks that it has missed.
          readinessProbe:
            httpGet: {path: "/readyz?include=caches&include=blocks", port: client, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # The port opens once the member has its state. Until then it must not be restarted, however long that takes.
          startupProbe:
            httpGet: {path: /livez, port: client, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {path: /livez, port: client, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 1536Mi}
            limits: {memory: 4Gi}
          securityContext: *restricted
          volumeMounts:
            - {name: data, mountPath: /data}
            # - {name: blocks, mountPath: /blocks}
      volumes:
        - name: authority
          secret: {secretName: quorate-authority}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
    # - {metadata: {name: blocks}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 500Gi}}}}
---
# For the backups. It should be on other storage than the members' volumes, and has the size of all data and of what changes in two weeks.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backups
  labels: {app: quorate-backup}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 40Gi}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quorate-backup
  labels: {app: quorate-backup}
spec:
  schedule: "17 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        metadata:
          # Not `app: quorate`: the services and the disruption budget would take this pod for a member.
          labels: {app: quorate-backup}
        spec:
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          automountServiceAccountToken: false
          enableServiceLinks: false
          # Each step runs only if the one before has succeeded.
          initContainers:
            - name: backup
              image: quorate:latest
              args: [backup, /backups/quorate, "--endpoints=https://quorate-client:2379", --cacert=/etc/quorate/ca.pem]
              # It has the key ETCDCTL_USER, with the value root:PASSWORD.
              envFrom:
                - secretRef: {name: quorate-backup}
              resources: &resources
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 512Mi}
              securityContext: &restricted
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - &backups {name: backups, mountPath: /backups}
                - {name: authority, mountPath: /etc/quorate, readOnly: true}
          containers:
            - name: prune
              image: quorate:latest
              args: [backup, prune, /backups/quorate, --keep-days=14]
              resources: *resources
              securityContext: *restricted
              volumeMounts: [*backups]
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: quorate-backups}
            # Only the certificate: the key would make this pod a member.
            - name: authority
              secret: {secretName: quorate-authority, items: [{key: tls.crt, path: ca.pem}]}
