{{/* These templates take a dict: root (the chart's context), role (control, pop, gateway or desk), name, and host (its values).
`helm upgrade --reuse-values` leaves out the defaults that were added after chart 0.1.0, so any of them may be missing. */}}

{{- define "voxmesh.selector" -}}
app.kubernetes.io/name: voxmesh
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .role }}
{{- with .name }}
voxmesh/node: {{ . | quote }}
{{- end }}
{{- end }}

{{- define "voxmesh.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .root.Values.storage.class }}
storageClassName: {{ . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ eq .role "gateway" | ternary "1Gi" .root.Values.storage.size }}
{{- end }}

{{- define "voxmesh.container" -}}
image: {{ .root.Values.image | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  {{- if and .isMain (eq .role "pop") (ne (toString .root.Values.kernelRelay) "false") }}
  capabilities: { drop: [ALL], add: [BPF, NET_ADMIN] }
  {{- else }}
  capabilities: { drop: [ALL] }
  {{- end }}
{{- $requests := dig .role dict (.root.Values.defaultRequests | default dict) }}
resources: {{ .host.resources | default (dict "requests" $requests) | toJson }}
{{- end }}

{{/* The metadata of a pod. It also takes admin, the port of the metrics. */}}
{{- define "voxmesh.metadata" -}}
labels: {{- include "voxmesh.selector" . | nindent 2 }}
{{- if .host.adminPort }}
  voxmesh/admin-port: {{ .admin | quote }}
{{- end }}
{{- if and .root.Values.metrics .admin }}
annotations: { prometheus.io/scrape: "true", prometheus.io/port: {{ .admin | quote }} }
{{- end }}
{{- end }}

{{/* The main container. It also takes command, probe and data (a path), and ends in the list of mounts. */}}
{{- define "voxmesh.main" -}}
name: {{ .role }}
{{ include "voxmesh.container" (merge (dict "isMain" true) .) }}
command: {{ splitList " " .command | toJson }}
{{- with .host.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
{{- if and .root.Values.metrics .admin }}
ports: [{ name: metrics, containerPort: {{ .admin }} }]
{{- end }}
# No liveness probe: /healthz also fails while the control plane is unreachable, when a restart would do harm.
readinessProbe: {{ toJson .probe }}
volumeMounts:
  - { name: data, mountPath: {{ .data | default "/var/lib/voxmesh" }} }
  - { name: tmp, mountPath: /tmp }
  {{- range $index, $name := .host.extraSecrets }}
  - { name: extra-{{ $index }}, mountPath: /etc/voxmesh/{{ $name }}, readOnly: true }
  {{- end }}
{{- end }}

{{- define "voxmesh.volumes" -}}
volumes:
  - name: config
    secret: { secretName: {{ .host.secret | quote }}, defaultMode: 288 }
  - { name: tmp, emptyDir: {} }
  {{- range $index, $name := .host.extraSecrets }}
  - name: extra-{{ $index }}
    secret: { secretName: {{ $name | quote }}, defaultMode: 288 }
  {{- end }}
{{- end }}

{{- define "voxmesh.settings" -}}
automountServiceAccountToken: false
{{- with .host.serviceAccountName }}
serviceAccountName: {{ . | quote }}
{{- end }}
{{- with .host.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
enableServiceLinks: false
terminationGracePeriodSeconds: {{ add .root.Values.drainSeconds 10 }}
tolerations: {{ toJson .root.Values.tolerations }}
{{- with .root.Values.imagePullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  fsGroup: 65532
  # Otherwise each start would make the keys readable by the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{/* The spec of a pod that has a host file. It also takes flags for `meshctl setup`, and ends in the list of volumes. */}}
{{- define "voxmesh.pod" -}}
{{ include "voxmesh.settings" . }}
initContainers:
  - name: setup
    {{- include "voxmesh.container" . | nindent 4 }}
    {{- $setup := printf "meshctl setup --dir=/var/lib/voxmesh --only=%s --replace-config /setup/host" .role }}
    command: {{ concat (splitList " " $setup) .flags | toJson }}
    env: [{ name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }]
    volumeMounts:
      - { name: data, mountPath: /var/lib/voxmesh }
      - { name: config, mountPath: /setup, readOnly: true }
containers:
  - {{ include "voxmesh.main" . | indent 4 | trim }}
{{ include "voxmesh.volumes" . }}
{{- end }}
