{{- /*
Refuses rollbacks that would stop a running cluster. Helm renders nothing for a rollback, but runs the hooks of the revision that it returns
to. So each revision has a Job that compares its own settings with the ConfigMap of the current revision.
*/}}
{{- $name := include "tenure.name" . }}
{{- $peerUrl := include "tenure.url" (list . "POD" 2380) }}
{{- $client := list . .Values.login }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "tenure.metadata" (list . "-current" "member") | nindent 2 }}
data:
  members: {{ quote .Values.members }}
  peerUrl: {{ quote $peerUrl }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "tenure.metadata" (list . "-rollback" "rollback") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  template:
    metadata: {{- include "tenure.jobMetadata" (list . "rollback") | nindent 6 }}
    spec:
      {{- include "tenure.pod" (list .) | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "tenure.container" (list . (include "tenure.clientImage" .)) | nindent 10 }}
          command:
            - sh
            - -c
            - |
              members={{ .Values.members }} url={{ $peerUrl }}
              refuse() {
                echo "error: $1 would stop the cluster. See docs/operations/kubernetes.md#go-back" >&2
                exit 1
              }
              [ "${URL:-$url}" = $url ] || refuse "changing the peer URLs from $URL to $url"
              # Pods that are not members, as after a growth that timed out, can be deleted.
              if [ "${MEMBERS:-0}" -gt $members ]; then
                if ! list=$(tenure member list --command-timeout 30s) || echo "$list" | grep "://{{ $name }}-[$members-9][.]"; then
                  refuse "going from $MEMBERS members to $members"
                fi
              fi
              {{- if .Values.maintenance }}
              if tenure member list; then refuse "returning to maintenance"; fi
              {{- end }}
          env:
            - {name: MEMBERS, valueFrom: {configMapKeyRef: {name: {{ $name }}-current, key: members, optional: true}}}
            - {name: URL, valueFrom: {configMapKeyRef: {name: {{ $name }}-current, key: peerUrl, optional: true}}}
            {{- include "tenure.clientEnv" $client | nindent 12 }}
          {{- include "tenure.smallResources" . | nindent 10 }}
          volumeMounts: {{- include "tenure.clientMount" $client | nindent 12 }}
      volumes: {{- include "tenure.clientVolume" $client | nindent 8 }}
