{{- if not (or .Values.controlNodes .Values.pops .Values.gateway.secret) }}
{{- fail "there is nothing to install: set controlNodes, pops or gateway.secret, as in example.yaml" }}
{{- end }}
{{- $control := dict "hosts" .Values.controlNodes "program" "control-plane" "admin" 9090 }}
{{- $pop := dict "hosts" .Values.pops "program" "pop-node" "admin" 9091 }}
{{- $taken := dict }}
{{- range $role, $kind := dict "control" $control "pop" $pop }}
{{- $selector := include "voxmesh.selector" (dict "root" $ "role" $role) }}
{{- $hasMembers := false }}
{{- range $kind.hosts }}
{{- $hasMembers = or $hasMembers (hasKey . "adminPort") }}
{{- end }}
{{- range $host := $kind.hosts }}
{{- if and (eq $role "control") (eq (empty $host.node) (empty $host.service)) }}
{{- fail (printf "%s needs a fixed address: set either node or service" $host.name) }}
{{- end }}
{{- if and (eq $role "pop") $host.service }}
{{- fail (printf "%s cannot have a service, because a POP uses its node's network" $host.name) }}
{{- end }}
{{- if and (eq $role "control") $host.adminPort }}
{{- fail (printf "%s cannot have an adminPort, because only POPs can share a node" $host.name) }}
{{- end }}
{{- if has (int $host.adminPort) (list 9090 9091 9191) }}
{{- fail (printf "the adminPort of %s is that of a control node, a first POP or its apps: choose another, such as 9502" $host.name) }}
{{- end }}
{{- $admin := $host.adminPort | default $kind.admin | int }}
{{- $which := eq $role "pop" | ternary (printf " (adminPort %d)" $admin) "" }}
{{- $ports := empty $host.node | ternary "" (printf "the %s ports of node %s%s" $role $host.node $which) }}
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
{{- /* `meshctl init` gives no two hosts the same address, so that of a further member is a placeholder. */}}
{{- $flags := or (empty $host.node) (hasKey $host "adminPort") | ternary (list "--address=$(POD_IP)") list }}
{{- $get := dict "port" $admin "path" "/healthz" }}
{{- if or $.Values.metrics $host.service }}
{{- $flags = append $flags "--metrics-address=$(POD_IP)" }}
{{- else }}
{{- /* The admin page listens on the node's loopback address, which the kubelet reaches. */}}
{{- $_ := set $get "host" "127.0.0.1" }}
{{- end }}
{{- $pod := dict "root" $ "role" $role "name" $host.name "host" $host "command" $command "probe" (dict "httpGet" $get) "flags" $flags "admin" $admin }}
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
                {{- if $host.adminPort }}
                  voxmesh/admin-port: {{ $admin | quote }}
                {{- else if $hasMembers }}
                matchExpressions: [{ key: voxmesh/admin-port, operator: DoesNotExist }]
                {{- end }}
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
