# Founds the cluster of quorate.yaml, on the volume of its first member. Create this once, and keep it from every tool that
# applies manifests again: after the loss of that volume, it would found a second cluster.
#
#   kubectl create -f init.yaml
#   kubectl wait --for=condition=complete job/quorate-init && kubectl delete job/quorate-init
#
# Before: set `image` to yours, and the size of the volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-quorate-0
  labels: {app: quorate}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: quorate-init
spec:
  backoffLimit: 2
  template:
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
      containers:
        - name: init
          image: quorate:latest
          args:
            - init
            - --no-start
            - --data-dir=/data/member
            - --name=quorate-0
            - --address=quorate-0.quorate.$(NAMESPACE).svc
            - --authority-cert=/etc/quorate/tls.crt
            - --authority-key=/etc/quorate/tls.key
            - --master-key-file=/etc/quorate/master.key
            # This keeps the token, which no pod needs, out of the log.
            - --token-file=/data/token
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: authority, mountPath: /etc/quorate, readOnly: true}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: data-quorate-0}}
        - {name: authority, secret: {secretName: quorate-authority}}
