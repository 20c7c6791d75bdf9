apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "quorate.labels" . }}
spec:
  # Gives each pod a name, also while it is not ready: members must find each other to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "quorate.labels" . }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-client
  labels: {{ include "quorate.labels" . }}
spec:
  selector: {{ include "quorate.labels" . }}
  ports:
    - {name: client, port: 2379}
    - {name: s3, port: 9000}
    - {name: kafka, port: 9092}
    - {name: amqp, port: 5672}
    {{- range until (int .Values.applicationPorts) }}
    - {name: app-{{ . }}, port: {{ add 12400 . }}}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
spec:
  podSelector:
    matchLabels: {{ include "quorate.labels" . }}
  ingress:
    # These ports demand credentials.
    - ports: [{port: 2379}, {port: 2382, endPort: 65535}]
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {{ include "quorate.labels" . }}
    {{- with .Values.metricsNamespace }}
    - ports: [{port: 2381}]
      from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote . }}}
    {{- end }}
