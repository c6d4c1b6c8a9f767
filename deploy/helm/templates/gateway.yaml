{{- if .Values.gateway.secret }}
{{- $name := printf "%s-gateway" .Release.Name }}
{{- $command := "meshctl serve /var/lib/voxmesh/gateway/gateway.toml" }}
{{- /* A TCP probe works both with TLS and behind a proxy. */}}
{{- $probe := dict "tcpSocket" (dict "port" 8443) }}
{{- $flags := dig "ingress" "host" "" .Values.gateway | empty | ternary list (list "--behind-proxy") }}
{{- $pod := dict "root" . "role" "gateway" "host" .Values.gateway "command" $command "probe" $probe "flags" $flags "port" 8443 }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "voxmesh.selector" $pod | nindent 4 }}
spec:
  replicas: 1
  # The volume, which holds the renewed certificate, attaches to one node at a time.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "voxmesh.selector" $pod | nindent 6 }}
  template:
    metadata:
      labels: {{- include "voxmesh.selector" $pod | nindent 8 }}
    spec:
      {{- include "voxmesh.pod" $pod | nindent 6 }}
        - name: data
          persistentVolumeClaim: { claimName: {{ $name }} }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}
  annotations: { helm.sh/resource-policy: keep }
spec: {{- include "voxmesh.claim" $pod | nindent 2 }}
---
{{ include "voxmesh.web" $pod }}
{{- end }}
