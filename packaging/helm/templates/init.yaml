{{- /*
Founds the cluster: a Job runs `quorate init` on the first member's volume before that member exists. The members only
ever run `quorate join`, so none can found a second cluster after it has lost its volume.

The Secret and the claim are hooks, which Helm neither upgrades nor uninstalls. They name a deletion policy because the
default one would delete them at the next installation.
*/}}
{{- $secret := include "quorate.secret" . }}
{{- $firstClaim := printf "data-%s-0" .Release.Name }}
{{- if .Release.IsInstall }}
{{- $hasSecret := or .Values.existingSecret (lookup "v1" "Secret" .Release.Namespace $secret) }}
{{- if not (or .Values.init $hasSecret) }}
{{- fail "there is no cluster yet: add --set init=true to found one" }}
{{- end }}
{{- if .Values.init }}
{{- $hasFirstClaim := false }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
{{- if eq .metadata.name $firstClaim }}
{{- $hasFirstClaim = true }}
{{- else if regexMatch (printf "^data-%s-[0-9]+$" $.Release.Name) .metadata.name }}
{{- fail (printf "the claim %s belongs to an earlier cluster: leave init out to start that again" .metadata.name) }}
{{- end }}
{{- end }}
{{- if not $hasSecret }}
{{- $authority := genCA (print "quorate authority " (randAlphaNum 16)) 7300 }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{ include "quorate.labels" . }}
  annotations: {helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-failed}
immutable: true
data:
  tls.crt: {{ b64enc $authority.Cert }}
  tls.key: {{ b64enc $authority.Key }}
  master.key: {{ randBytes 32 | printf "%s\n" | b64enc }}
{{- end }}
{{- if not $hasFirstClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $firstClaim }}
  labels: {{ include "quorate.labels" . }}
  annotations: {helm.sh/hook: pre-install, helm.sh/hook-delete-policy: hook-failed}
spec:
  {{- include "quorate.claim" . | nindent 2 }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-init
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: init
          {{- include "quorate.container" . | nindent 10 }}
          args:
            - init
            - --no-start
            - --master-key-file=/etc/quorate/master.key
            # This keeps the token, which no pod needs, out of the log.
            - --token-file=/data/token
            {{- include "quorate.setupFlags" . | nindent 12 }}
          env:
            - {name: POD, value: {{ .Release.Name }}-0}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: {{ $firstClaim }}}}
        - {name: authority, secret: {secretName: {{ $secret }}}}
{{- end }}
{{- end }}
