{{- /*
One agent on each node, which only ends the leases of crashed processes (docs/guides/crashes.md). The pods of applications reach its socket
through a directory of the node. It opens no port, so it needs no service, tokens or network policy.
*/}}
{{- if (.Values.witness).enabled }}
{{- $witness := .Values.witness }}
{{- $client := list . ($witness.login | default dict) }}
{{- /* The chart's nodeSelector and tolerations choose the nodes of the members. Witnesses must run where the applications do. */}}
{{- $values := omit .Values "nodeSelector" "tolerations" }}
{{- $_ := set $values "nodeSelector" (merge dict ($witness.nodeSelector | default dict) (dict "kubernetes.io/os" "linux")) }}
{{- $_ := set $values "tolerations" (list (dict "operator" "Exists")) }}
{{- /* The owner of the directory must be known, even if the platform assigns the IDs of other pods. 10001 is the image's user. */}}
{{- $user := (.Values.podSecurityContext).runAsUser | default 10001 | int64 }}
{{- $_ := set $values "podSecurityContext" (merge (dict "runAsUser" $user) (.Values.podSecurityContext | default dict)) }}
{{- $container := include "tenure.container" (list . (include "tenure.clientImage" .)) }}
{{- $asRoot := dict "runAsUser" 0 "runAsNonRoot" false "capabilities" (dict "add" (list "CHOWN")) }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "tenure.metadata" (list . "-witness" "witness") | nindent 2 }}
spec:
  # The old pod must release the socket first.
  updateStrategy: {rollingUpdate: {maxSurge: 0, maxUnavailable: 25%}}
  # There is no port to probe. This stops the rollout of an agent that exits at its start.
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "tenure.labels" (list . "witness") | nindent 6 }}
  template:
    metadata: {{- include "tenure.podMetadata" (list . "witness") | nindent 6 }}
    spec:
      {{- include "tenure.pod" (list (dict "Values" $values)) | nindent 6 }}
      initContainers:
        # The kubelet creates the directory for root with mode 0755, and ignores fsGroup. Libraries would not trust a socket in a directory
        # to which all users can write.
        - name: chown
          {{- mergeOverwrite (fromYaml $container) (dict "securityContext" $asRoot) | toYaml | nindent 10 }}
          command: [chown, {{ quote $user }}, /run/tenure-agent]
          {{- include "tenure.smallResources" . | nindent 10 }}
          volumeMounts:
            - {name: socket, mountPath: /run/tenure-agent}
      containers:
        - name: witness
          {{- $container | nindent 10 }}
          command: [tenure, agent]
          args:
            # With this flag, the agent exits if it cannot listen there.
            - --socket=/run/tenure-agent/witness.sock
            - --state-dir=/var/lib/tenure/agent
            - --listen=unix:/var/lib/tenure/http.sock
            - --dns=off
            # The agent does not join Consul's list of nodes, and keeps no copy of the services.
            - --max-instances=0
            - --whole-copy-max=0
            {{- range $witness.checkNetworks }}
            - --allow-check-network={{ . }}
            {{- end }}
          env:
            {{- include "tenure.clientEnv" $client | nindent 12 }}
            # The history of a lease names it: "its process exited on NODE".
            - {name: TENURE_AGENT_NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
          resources: {{ $witness.resources | default dict | toJson }}
          volumeMounts:
            - {name: socket, mountPath: /run/tenure-agent}
            - {name: state, mountPath: /var/lib/tenure}
            {{- include "tenure.clientMount" $client | nindent 12 }}
      volumes:
        - {name: socket, hostPath: {path: {{ include "tenure.witnessDirectory" . | quote }}, type: DirectoryOrCreate}}
        - {name: state, emptyDir: {}}
        {{- include "tenure.clientVolume" $client | nindent 8 }}
{{- end }}
