{{- /*
The agents, which also serve the console. Only the main agent takes registrations, because an instance must always reach the same agent.
The spare has no volume, and serves all other requests. Both are Deployments, because a StatefulSet does not replace a pod on a dead node.
*/}}
{{- if .Values.agent.enabled }}
{{- $name := printf "%s-agent" (include "tenure.name" .) }}
{{- $labels := include "tenure.labels" (list . "agent") }}
{{- $client := list . .Values.agent.login }}
{{- $agent := .Values.agent }}
{{- $scheme := empty $agent.tlsSecret | ternary "http" "https" }}
{{- $everywhere := empty $agent.ipv6 | ternary "0.0.0.0" "[::]" }}
{{- $claim := printf "state-%s-0" $name }}
{{- /* By default, Kubernetes waits five minutes before it replaces the pods of a dead node. */}}
{{- $pod := list . }}
{{- range list "unreachable" "not-ready" }}
  {{- $pod = append $pod (dict "key" (print "node.kubernetes.io/" .) "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 20) }}
{{- end }}

{{- range $role := dig "spare" true $agent | ternary (list "main" "spare") (list "main") }}
{{- $isMain := eq $role "main" }}
{{- $metadata := include "tenure.podMetadata" (list $ "agent") | fromYaml }}
{{- $_ := set $metadata.labels "tenure-agent" $role }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "tenure.metadata" (list $ (ternary "-agent" "-agent-spare" $isMain) "agent") | nindent 2 }}
spec:
  replicas: 1
  {{- if $isMain }}
  # The old pod must release the volume. Recreate would wait forever for a pod on a dead node.
  strategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  {{- end }}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
      tenure-agent: {{ $role }}
  template:
    metadata: {{ toJson $metadata }}
    spec:
      {{- include "tenure.pod" $pod | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- $labels | nindent 20 }}
                    tenure-agent: {{ ternary "spare" "main" $isMain }}
      containers:
        - name: agent
          {{- include "tenure.container" (list $ (include "tenure.clientImage" $)) | nindent 10 }}
          command: [tenure, agent]
          args:
            {{- if $isMain }}
            - --node={{ $name }}
            {{- end }}
            - --state-dir=/var/lib/tenure/agent
            - --listen={{ $everywhere }}:8500
            - --ttl={{ $agent.ttl }}
            {{- with $agent.criticalAfter }}
            - --critical-after={{ . }}
            {{- end }}
            {{- if not $isMain }}
            # Each pod of the spare is a new node, which would stay listed as failed.
            - --leave-on-terminate
            {{- end }}
            {{- range list "admin" "read" "app" "sessions" }}
            - --{{ . }}-token-file=/etc/tenure/tokens/{{ . }}
            {{- end }}
            {{- if $agent.kvToken }}
            - --kv-token-file=/etc/tenure/tokens/kv
            {{- end }}
            {{- if $agent.tlsSecret }}
            - --tls-cert=/etc/tenure/https/tls.crt
            - --tls-key=/etc/tenure/https/tls.key
            {{- else }}
            - --allow-plain-http
            {{- range list $name (printf "%s-any" $name) }}
            - --allow-host={{ . }}
            - --allow-host={{ . }}.{{ $.Release.Namespace }}
            - --allow-host={{ . }}.{{ $.Release.Namespace }}.svc
            - --allow-host={{ . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
            {{- end }}
            {{- end }}
            {{- if $agent.dns }}
            - --dns={{ $everywhere }}:8600
            - --allow-remote-dns
            {{- else }}
            - --dns=off
            {{- end }}
            {{- if $agent.xds }}
            - --xds={{ $everywhere }}:8502
            {{- end }}
            {{- range $agent.checkNetworks }}
            - --allow-check-network={{ . }}
            {{- end }}
            {{- range $agent.extraArgs }}
            {{- if or $isMain (not (regexMatch "^--(node|services)=" .)) }}
            - {{ quote . }}
            {{- end }}
            {{- end }}
          env:
            {{- include "tenure.clientEnv" $client | nindent 12 }}
            {{- if not (toJson $agent.extraEnv | contains (quote "TENURE_AGENT_ADDRESS")) }}
            # An agent that starts before the members cannot find out its address.
            - {name: TENURE_AGENT_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- end }}
            {{- range $agent.extraEnv }}
            {{- if or $isMain (ne .name "TENURE_AGENT_NODE") }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
          ports:
            - {name: {{ ternary $scheme "spare" $isMain }}, containerPort: 8500}
          # No probe uses /health: while the cluster is down, the agent must keep serving from its copies.
          {{- $livez := printf "{path: /livez, port: 8500, scheme: %s}" (upper $scheme) }}
          startupProbe: {httpGet: {{ $livez }}, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 150}
          livenessProbe: {httpGet: {{ $livez }}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
          resources: {{ toJson $agent.resources }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/tenure}
            - {name: tokens, mountPath: /etc/tenure/tokens, readOnly: true}
            {{- if $agent.tlsSecret }}
            - {name: https, mountPath: /etc/tenure/https, readOnly: true}
            {{- end }}
            {{- include "tenure.clientMount" $client | nindent 12 }}
            {{- include "tenure.items" $agent.extraVolumeMounts | nindent 12 }}
      volumes:
        - {name: state, {{ if $isMain }}persistentVolumeClaim: {claimName: {{ $claim }}}{{ else }}emptyDir: {}{{ end }}}
        - {name: tokens, secret: {secretName: {{ quote $agent.tokenSecret }}, defaultMode: 0440}}
        {{- with $agent.tlsSecret }}
        - {name: https, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- include "tenure.clientVolume" $client | nindent 8 }}
        {{- include "tenure.items" $agent.extraVolumes | nindent 8 }}
{{- end }}

{{- /* In earlier versions of the chart, a StatefulSet created this claim. Helm cannot adopt it, and the agent just uses it. */}}
{{- $existing := lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim }}
{{- if or (not $existing) (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $existing) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false
spec: {{- include "tenure.ownClaim" (list . $claim $agent.storage) | nindent 2 }}
{{- end }}

{{- /* A port with a name selects only the pods that have it. So the first service sends HTTP only to the main agent. */}}
{{- range $suffix, $target := dict "-agent" $scheme "-agent-any" 8500 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "tenure.metadata" (list $ $suffix "agent") | nindent 2 }}
  annotations: {{ $agent.serviceAnnotations | default dict | toJson }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, port: 8500, targetPort: {{ $target }}}
    {{- if $agent.dns }}
    - {name: dns, port: 8600, protocol: UDP}
    - {name: dns-tcp, port: 8600}
    {{- end }}
    {{- if $agent.xds }}
    - {name: xds, port: 8502}
    {{- end }}
{{- end }}
{{- end }}
