{{/* The Service and Ingress of the gateway or desk. It takes the dict of _pod.tpl, with port. */}}
{{- define "voxmesh.web" -}}
{{- $name := printf "%s-%s" .root.Release.Name .role }}
{{- $ingress := .host.ingress | default dict -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  type: {{ .host.serviceType }}
  selector: {{- include "voxmesh.selector" . | nindent 4 }}
  {{- if not $ingress.host }}
  ports: [{ name: web, port: 443, targetPort: {{ .port }} }]
  {{- else }}
  # Some controllers assume TLS on port 443.
  ports: [{ name: http, port: 80, targetPort: {{ .port }} }]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  annotations: {{ $ingress.annotations | default dict | toJson }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  tls:
    - hosts: [{{ $ingress.host | quote }}]
      {{- with $ingress.tlsSecret }}
      secretName: {{ . | quote }}
      {{- end }}
  rules:
    - host: {{ $ingress.host | quote }}
      http:
        paths:
          - { path: /, pathType: Prefix, backend: { service: { name: {{ $name }}, port: { name: http } } } }
  {{- end }}
{{- end }}
