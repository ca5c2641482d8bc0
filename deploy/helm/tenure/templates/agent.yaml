{{- /* The agent, which also serves the console. There is only one, because an instance must always reach the same agent. */}}
{{- if .Values.agent.enabled }}
{{- $name := printf "%s-agent" (include "tenure.name" .) }}
{{- $labels := include "tenure.labels" (list . "agent") }}
{{- $client := list . .Values.agent.login }}
{{- $agent := .Values.agent }}
{{- $scheme := empty $agent.tlsSecret | ternary "http" "https" }}
{{- $everywhere := empty $agent.ipv6 | ternary "0.0.0.0" "[::]" }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "tenure.metadata" (list . "-agent" "agent") | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  # Otherwise, an upgrade would not replace a pod that cannot start.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata: {{- include "tenure.podMetadata" (list . "agent") | nindent 6 }}
    spec:
      {{- include "tenure.pod" . | nindent 6 }}
      containers:
        - name: agent
          {{- include "tenure.container" . | nindent 10 }}
          command: [tenure, agent]
          args:
            - --node={{ $name }}
            - --state-dir=/var/lib/tenure/agent
            - --listen={{ $everywhere }}:8500
            - --ttl={{ $agent.ttl }}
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
            - --allow-host={{ $name }}
            - --allow-host={{ $name }}.{{ .Release.Namespace }}
            - --allow-host={{ $name }}.{{ .Release.Namespace }}.svc
            - --allow-host={{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
            {{- end }}
            {{- if $agent.dns }}
            - --dns={{ $everywhere }}:8600
            - --allow-remote-dns
            {{- else }}
            - --dns=off
            {{- end }}
            {{- range $agent.checkNetworks }}
            - --allow-check-network={{ . }}
            {{- end }}
            {{- range $agent.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: {{- include "tenure.clientEnv" $client | nindent 12 }}
          ports:
            - {name: {{ $scheme }}, containerPort: 8500}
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
      volumes:
        - {name: tokens, secret: {secretName: {{ quote $agent.tokenSecret }}, defaultMode: 0440}}
        {{- with $agent.tlsSecret }}
        - {name: https, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
        {{- include "tenure.clientVolume" $client | nindent 8 }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {{- include "tenure.claim" $agent.storage | nindent 8 }}
---
apiVersion: v1
kind: Service
metadata: {{- include "tenure.metadata" (list . "-agent" "agent") | nindent 2 }}
spec:
  selector: {{- $labels | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, port: 8500}
    {{- if $agent.dns }}
    - {name: dns, port: 8600, protocol: UDP}
    - {name: dns-tcp, port: 8600}
    {{- end }}
{{- end }}
