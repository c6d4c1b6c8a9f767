{{- if not (or .Values.controlNodes .Values.pops .Values.gateway.secret) }}
{{- fail "there is nothing to install: set controlNodes, pops or gateway.secret, as in example.yaml" }}
{{- end }}
{{- $control := dict "hosts" .Values.controlNodes "program" "control-plane" "admin" 9090 }}
{{- $pop := dict "hosts" .Values.pops "program" "pop-node" "admin" 9091 }}
{{- $taken := dict }}
{{- range $role, $kind := dict "control" $control "pop" $pop }}
{{- $selector := include "voxmesh.selector" (dict "root" $ "role" $role) }}
{{- range $host := $kind.hosts }}
{{- if and (eq $role "control") (eq (empty $host.node) (empty $host.service)) }}
{{- fail (printf "%s needs a fixed address: set either node or service" $host.name) }}
{{- end }}
{{- if and (eq $role "pop") $host.service }}
{{- fail (printf "%s cannot have a service, because a POP uses its node's network" $host.name) }}
{{- end }}
{{- $ports := empty $host.node | ternary "" (printf "the %s ports of node %s" $role $host.node) }}
{{- range $key := list (print "the name " $host.name) $ports (printf "the %s identity in secret %s" $role $host.secret) | compact }}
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
{{- $flags := empty $host.node | ternary (list "--address=$(POD_IP)") list }}
{{- $get := dict "port" $kind.admin "path" "/healthz" }}
{{- if or $.Values.metrics $host.service }}
{{- $flags = append $flags "--metrics-address=$(POD_IP)" }}
{{- else }}
{{- /* The admin page listens on the node's loopback address, which the kubelet reaches. */}}
{{- $_ := set $get "host" "127.0.0.1" }}
{{- end }}
{{- $pod := dict "root" $ "role" $role "name" $host.name "host" $host "command" $command "probe" (dict "httpGet" $get) "flags" $flags "admin" $kind.admin }}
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
    metadata: {{- include "voxmesh.metadata" $pod | nindent 6 }}
    spec:
      {{- if not $host.service }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      affinity:
        {{- with $host.node }}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchFields: [{ key: metadata.name, operator: In, values: [{{ . | quote }}] }]
        {{- else }}
        # On one node, POPs would need the same ports, and control nodes would fail together.
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $selector | nindent 18 }}
        {{- end }}
      {{- include "voxmesh.pod" $pod | nindent 6 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: {{- include "voxmesh.claim" $pod | nindent 8 }}
{{- with $host.service }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  annotations: {{ $host.serviceAnnotations | default dict | toJson }}
spec:
  {{- toYaml . | nindent 2 }}
  selector: {{- include "voxmesh.selector" $pod | nindent 4 }}
  # No member is ready before they have reached each other and elected a leader.
  publishNotReadyAddresses: true
  ports: [{ name: api, port: 7000 }, { name: join, port: 7001 }]
{{- end }}
{{- end }}
{{- if $kind.hosts }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $role }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
