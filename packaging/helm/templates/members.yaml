{{- $domain := include "quorate.domain" . }}
{{- $addresses := list }}
{{- /* Always three, so that a change of `replicas` restarts no pod. */}}
{{- range until 3 }}
{{- $addresses = append $addresses (printf "%s-%d.%s" $.Release.Name . $domain) }}
{{- end }}
{{- $addresses = append $addresses (printf "%s-client.%s.svc" .Release.Name .Release.Namespace) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "quorate.labels" . }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # A member is ready once a majority runs, so they must not wait for each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ include "quorate.labels" . }}
  template:
    metadata:
      labels: {{ include "quorate.labels" . }}
      {{- if .Values.metricsNamespace }}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "2381"}
      {{- end }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      {{- if .Values.oneMemberPerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ include "quorate.labels" . }}
      {{- end }}
      initContainers:
        # This does nothing if the volume has a configuration.
        - name: join
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - join
            - {{ join "," $addresses }}
            - --no-start
            - --wait=10m
            {{- if .Values.replaceLostDisks }}
            - --replace-lost-disk
            {{- end }}
            {{- include "quorate.setupFlags" . | nindent 12 }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      containers:
        - name: quorate
          {{- include "quorate.container" . | nindent 10 }}
          # The member is set up, so this only serves. Unlike `serve`, it lets --set override the configuration.
          args:
            - join
            - {{ join "," $addresses }}
            {{- include "quorate.setupFlags" . | nindent 12 }}
          envFrom: {{ toJson .Values.envFrom }}
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            # For `kubectl exec`: the image has no shell that could load admin.env.
            - {name: ETCDCTL_ENDPOINTS, value: "https://$(POD).{{ $domain }}:2379"}
            - {name: ETCDCTL_CACERT, value: /data/member/tls/ca.pem}
            - {name: ETCDCTL_CERT, value: /data/member/tls/admin.pem}
            - {name: ETCDCTL_KEY, value: /data/member/tls/admin-key.pem}
          ports:
            - {name: client, containerPort: 2379}
            - {name: metrics, containerPort: 2381}
          # A rolling update also waits until the member has loaded its caches, and fetched the blocks that it has missed.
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
            timeoutSeconds: 5
            failureThreshold: 6
      volumes:
        - {name: authority, secret: {secretName: {{ include "quorate.secret" . }}}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "quorate.claim" . | nindent 8 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ include "quorate.labels" . }}
