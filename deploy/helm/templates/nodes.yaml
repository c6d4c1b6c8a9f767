{{- if not (or .Values.controlNodes .Values.pops .Values.gateway.secret) }}
{{- fail "there is nothing to install: set controlNodes, pops or gateway.secret, as in example.yaml" }}
{{- end }}
{{- $control := dict "hosts" .Values.controlNodes "program" "control-plane" "admin" 9090 }}
{{- $pop := dict "hosts" .Values.pops "program" "pop-node" "admin" 9091 }}
{{- $taken := dict }}
{{- range $role, $kind := dict "control" $control "pop" $pop }}
{{- range $host := $kind.hosts }}
{{- range $key := list (print "the name " $host.name) (printf "the %s ports of node %s" $role $host.node) (printf "the %s identity in secret %s" $role $host.secret) }}
{{- if hasKey $taken $key }}
{{- fail (printf "%s and %s both use %s: each needs its own" (get $taken $key) $host.name $key) }}
{{- end }}
{{- $_ := set $taken $key $host.name }}
{{- end }}
{{- $name := printf "%s-%s" $.Release.Name $host.name }}
{{- if gt (len $name) 52 }}
{{- fail (printf "%s is longer than the 52 characters that a StatefulSet's name may have: shorten the release name" $name) }}
{{- end }}
{{- $command := printf "%s --config /var/lib/voxmesh/%s/%s.toml" $kind.program $role $kind.program }}
{{- /* The admin page listens on the node's loopback address, which the kubelet reaches. */}}
{{- $probe := dict "httpGet" (dict "host" "127.0.0.1" "port" $kind.admin "path" "/healthz") }}
{{- $pod := dict "root" $ "role" $role "name" $host.name "host" $host "command" $command "probe" $probe }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "voxmesh.selector" $pod | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: 1
  # `meshctl upgrade` deletes the pods in a safe order.
  updateStrategy: { type: OnDelete }
  selector:
    matchLabels: {{- include "voxmesh.selector" $pod | nindent 6 }}
  template:
    metadata:
      labels: {{- include "voxmesh.selector" $pod | nindent 8 }}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchFields: [{ key: metadata.name, operator: In, values: [{{ $host.node | quote }}] }]
      {{- include "voxmesh.pod" $pod | nindent 6 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "voxmesh.claim" $pod | nindent 8 }}
{{- end }}
{{- end }}
{{- if .Values.controlNodes }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}-control
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "voxmesh.selector" (dict "root" . "role" "control") | nindent 6 }}
{{- end }}
