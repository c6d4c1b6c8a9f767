{{/* These templates take a dict: root (the chart's context), role (control, pop, gateway or desk), name, and host (its values). */}}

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
  capabilities: { drop: [ALL] }
{{- with .host.resources }}
resources: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "voxmesh.settings" -}}
automountServiceAccountToken: false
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

{{/* The spec of a pod that has a host file. It also takes command and probe, and ends in the list of volumes. */}}
{{- define "voxmesh.pod" -}}
{{ include "voxmesh.settings" . }}
initContainers:
  - name: setup
    {{- include "voxmesh.container" . | nindent 4 }}
    command: [meshctl, setup, --dir=/var/lib/voxmesh, --only={{ .role }}, --replace-config, /setup/host]
    volumeMounts:
      - { name: data, mountPath: /var/lib/voxmesh }
      - { name: host, mountPath: /setup, readOnly: true }
containers:
  - name: {{ .role }}
    {{- include "voxmesh.container" . | nindent 4 }}
    command: {{ splitList " " .command | toJson }}
    # No liveness probe: /healthz also fails while the control plane is unreachable, when a restart would do harm.
    readinessProbe: {{ toJson .probe }}
    volumeMounts:
      - { name: data, mountPath: /var/lib/voxmesh }
      {{- range $index, $name := .host.extraSecrets }}
      - { name: extra-{{ $index }}, mountPath: /etc/voxmesh/{{ $name }}, readOnly: true }
      {{- end }}
volumes:
  - name: host
    secret: { secretName: {{ .host.secret | quote }}, defaultMode: 288 }
  {{- range $index, $name := .host.extraSecrets }}
  - name: extra-{{ $index }}
    secret: { secretName: {{ $name | quote }}, defaultMode: 288 }
  {{- end }}
{{- end }}
