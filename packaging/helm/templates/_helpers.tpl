{{- define "quorate.labels" -}}
{app.kubernetes.io/name: quorate, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}

{{- define "quorate.secret" -}}
{{ .Values.existingSecret | default (print .Release.Name "-authority") }}
{{- end }}

{{/* What follows a pod's name in its address. Clients may run in other namespaces. */}}
{{- define "quorate.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc
{{- end }}

{{/* The flags that `init` and `join` share. */}}
{{- define "quorate.setupFlags" -}}
{{- $service := printf "%s-client.%s.svc" .Release.Name .Release.Namespace -}}
- --data-dir=/data/member
- --name=$(POD)
- --address=$(POD).{{ include "quorate.domain" . }}
- --authority-cert=/etc/quorate/tls.crt
- --authority-key=/etc/quorate/tls.key
- --set=listen-metrics-urls={{ if .Values.metricsNamespace }}http://0.0.0.0:2381{{ end }}
- --set=certificate-hosts={{ concat (list $service "localhost") .Values.certificateHosts | join "," }}
{{- range $flag, $value := .Values.settings }}
{{- /* JSON writes large numbers without an exponent. */}}
- {{ printf "--set=%s=%s" $flag (kindIs "string" $value | ternary $value (toJson $value)) | quote }}
{{- end }}
{{- end }}

{{- define "quorate.pod" -}}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
automountServiceAccountToken: false
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
{{- end }}

{{- define "quorate.container" -}}
image: {{ quote .Values.image }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /data}
  - {name: authority, mountPath: /etc/quorate, readOnly: true}
{{- end }}

{{- define "quorate.claim" -}}
accessModes: [ReadWriteOnce]
resources:
  requests: {storage: {{ quote .Values.storage.size }}}
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
{{- end }}
