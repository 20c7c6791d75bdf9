# Three members, each on a node and a volume of its own. Clients in the cluster use http://quorate-client:2379,
# S3's clients http://quorate-client:9000, Kafka's quorate-client:9092, and AMQP's amqp://quorate-client. A cache that
# is created with --port 6379 is at quorate-client:6379; add the port of each further cache to both services.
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
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2381"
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
      containers:
        - name: quorate
          image: quorate:latest
          args:
            - serve
            - --name=$(POD)
            - --data-dir=/data/member
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD).quorate:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD).quorate:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --listen-s3-urls=http://0.0.0.0:9000
            # For encrypted objects, after `kubectl create secret generic quorate-master-key --from-file=master.key`:
            # - --s3-master-key-file=/keys/master.key
            # For blocks on a volume of their own, enable this and the two entries named `blocks` before the first start:
            # - --files-dir=/blocks/files
            - --listen-kafka-urls=http://0.0.0.0:9092
            # Kafka's clients connect to this name, so it has the namespace: they may run in another one.
            - --advertise-kafka-urls=http://$(POD).quorate.$(NAMESPACE).svc:9092
            - --listen-amqp-urls=http://0.0.0.0:5672
            - --initial-cluster=quorate-0=http://quorate-0.quorate:2380,quorate-1=http://quorate-1.quorate:2380,quorate-2=http://quorate-2.quorate:2380
            - --initial-cluster-token=quorate
            # For all caches together. Raise the memory's request and limit with it.
            - --cache-memory=1GB
            - --auto-compaction-retention=1h
          env:
            # For `kubectl exec`: the image has no shell that could load admin.env.
            - name: QUORATE_ADMIN_TOKEN_FILE
              value: /data/member/admin.token
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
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
            httpGet: {path: "/readyz?include=caches&include=blocks", port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2
          # A member that receives a large state, or waits for the others, must not be restarted.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 1536Mi}
            limits: {memory: 4Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: keys, mountPath: /keys, readOnly: true}
            # - {name: blocks, mountPath: /blocks}
      volumes:
        - name: keys
          secret: {secretName: quorate-master-key, optional: true}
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
              args: [backup, /backups/quorate, "--endpoints=http://quorate-client:2379"]
              # With authentication on, create this secret with the key ETCDCTL_USER and the value root:PASSWORD.
              envFrom:
                - secretRef: {name: quorate-backup, optional: true}
              resources: &resources
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 512Mi}
              securityContext: &restricted
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts: &mounts
                - {name: backups, mountPath: /backups}
            - name: verify
              image: quorate:latest
              args: [backup, verify, /backups/quorate, --run=latest]
              resources: *resources
              securityContext: *restricted
              volumeMounts: *mounts
          containers:
            - name: prune
              image: quorate:latest
              args: [backup, prune, /backups/quorate, --keep-days=14]
              resources: *resources
              securityContext: *restricted
              volumeMounts: *mounts
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: quorate-backups}
