{{- with .Values.desk }}
{{- if .secret }}
{{- $name := printf "%s-desk" $.Release.Name }}
{{- $pod := dict "root" $ "role" "desk" "host" . }}
{{- if and (gt (int .replicas) 1) (not .bucketSecret) }}
{{- fail "desk.replicas above 1 needs a bucket: set desk.bucketSecret" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "voxmesh.selector" $pod | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  strategy: { type: {{ empty .bucketSecret | ternary "Recreate" "RollingUpdate" }} }
  selector:
    matchLabels: {{- include "voxmesh.selector" $pod | nindent 6 }}
  template:
    metadata:
      labels: {{- include "voxmesh.selector" $pod | nindent 8 }}
    spec:
      {{- include "voxmesh.settings" $pod | nindent 6 }}
      containers:
        - name: desk
          {{- include "voxmesh.container" $pod | nindent 10 }}
          command: [desk, --config=/etc/voxmesh/desk/desk.toml, serve]
          {{- with .bucketSecret }}
          envFrom: [{ secretRef: { name: {{ . | quote }} } }]
          {{- end }}
          # A TCP probe works both with TLS and behind a proxy.
          readinessProbe: { tcpSocket: { port: 8445 } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/voxmesh-desk }
            - { name: config, mountPath: /etc/voxmesh/desk, readOnly: true }
      volumes:
        - name: config
          secret: { secretName: {{ .secret | quote }}, defaultMode: 288 }
        - name: data
          {{- if .bucketSecret }}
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
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
spec:
  type: {{ .serviceType }}
  selector: {{- include "voxmesh.selector" $pod | nindent 4 }}
  ports: [{ name: web, port: 443, targetPort: 8445 }]
{{- end }}
{{- end }}
