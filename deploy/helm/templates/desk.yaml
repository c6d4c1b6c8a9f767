{{- with .Values.desk }}
{{- if .secret }}
{{- $name := printf "%s-desk" $.Release.Name }}
{{- $persistent := .volume | default (empty .bucketSecret | ternary "persistent" "ephemeral") | eq "persistent" }}
{{- if and (gt (int .replicas) 1) $persistent }}
{{- fail "desk.replicas above 1 needs a bucket: name it in `files` of desk.toml, and set desk.volume to ephemeral" }}
{{- end }}
{{- $hostname := dig "ingress" "host" "" . }}
{{- if and $hostname (eq $hostname (dig "ingress" "host" "" $.Values.gateway)) }}
{{- fail "desk.ingress.host and gateway.ingress.host are the same: each needs its own name" }}
{{- end }}
{{- $host := deepCopy . }}
{{- with .bucketSecret }}
{{- $_ := set $host "envFrom" (prepend ($host.envFrom | default list) (dict "secretRef" (dict "name" .))) }}
{{- end }}
{{- $command := "desk --config=/etc/voxmesh/desk/desk.toml serve" }}
{{- /* A TCP probe works both with TLS and behind a proxy. */}}
{{- $probe := dict "tcpSocket" (dict "port" 8445) }}
{{- $pod := dict "root" $ "role" "desk" "host" $host "command" $command "probe" $probe "port" 8445 "admin" 9445 "data" "/var/lib/voxmesh-desk" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "voxmesh.selector" $pod | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  strategy: { type: {{ $persistent | ternary "Recreate" "RollingUpdate" }} }
  selector:
    matchLabels: {{- include "voxmesh.selector" $pod | nindent 6 }}
  template:
    metadata: {{- include "voxmesh.metadata" $pod | nindent 6 }}
    spec:
      {{- include "voxmesh.settings" $pod | nindent 6 }}
      containers:
        - {{ include "voxmesh.main" $pod | indent 10 | trim }}
            - { name: config, mountPath: /etc/voxmesh/desk, readOnly: true }
      {{- include "voxmesh.volumes" $pod | nindent 6 }}
        - name: data
          {{- if not $persistent }}
          emptyDir: {}
          {{- else }}
          persistentVolumeClaim: { claimName: {{ $name }} }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  annotations: { helm.sh/resource-policy: keep }
spec: {{- include "voxmesh.claim" $pod | nindent 2 }}
          {{- end }}
---
{{ include "voxmesh.web" $pod }}
{{- end }}
{{- end }}
