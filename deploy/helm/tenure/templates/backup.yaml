{{- /* Scheduled backups, and their volume. */}}
{{- define "tenure.backupVolume" -}}
- name: backups
  persistentVolumeClaim: {claimName: {{ .Values.backup.existingClaim | default (printf "%s-backups" (include "tenure.name" .)) | quote }}}
{{- end }}

{{- define "tenure.backupJob" -}}
{{- $client := list . .Values.login -}}
# A job that hangs would block all later ones.
activeDeadlineSeconds: 3600
template:
  metadata: {{- include "tenure.podMetadata" (list . "backup") | nindent 4 }}
  spec:
    {{- include "tenure.pod" . | nindent 4 }}
    restartPolicy: Never
    containers:
      - name: backup
        {{- include "tenure.container" . | nindent 8 }}
        workingDir: /backups
        # A file gets its final name after the verification. Old backups are deleted only after that.
        command:
          - sh
          - -euc
          - |
            exec 9> ".$NAME.lock"
            flock 9
            rm -f "$NAME.new" "$NAME.new.part"
            tenure snapshot save "$NAME.new"
            tenure snapshot status "$NAME.new"
            mv -v "$NAME.new" "${NAME}_$(date -u +%Y%m%dT%H%M%SZ).backup"
            sync .
            printf '%s\n' "$NAME"_*.backup | head -n "-$KEEP" | xargs -r rm -v
        env:
          - {name: NAME, value: {{ include "tenure.name" . | quote }}}
          - {name: KEEP, value: {{ int .Values.backup.keep | quote }}}
          {{- include "tenure.clientEnv" $client | nindent 10 }}
        resources: {{ toJson .Values.backup.resources }}
        volumeMounts:
          - {name: backups, mountPath: /backups}
          {{- include "tenure.clientMount" $client | nindent 10 }}
    volumes:
      {{- include "tenure.backupVolume" . | nindent 6 }}
      {{- include "tenure.clientVolume" $client | nindent 6 }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- if not .Values.backup.existingClaim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "tenure.metadata" (list . "-backups" "backup") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "tenure.claim" .Values.backup.storage | nindent 2 }}
{{- end }}
---
{{- if .Values.maintenance }}
# Gives access to the backups. No job runs meanwhile, so none of them is deleted.
apiVersion: v1
kind: Pod
metadata:
  name: "{{ include "tenure.name" . }}-backups"
  namespace: {{ quote .Release.Namespace }}
  {{- include "tenure.podMetadata" (list . "backup") | nindent 2 }}
spec:
  {{- include "tenure.pod" . | nindent 2 }}
  containers:
    - name: backups
      {{- include "tenure.container" . | nindent 6 }}
      {{- include "tenure.idle" . | nindent 6 }}
      workingDir: /backups
      resources: {{ toJson .Values.backup.resources }}
      volumeMounts:
        - {name: backups, mountPath: /backups}
  volumes: {{- include "tenure.backupVolume" . | nindent 4 }}
{{- else }}
{{- $job := include "tenure.backupJob" . }}
apiVersion: batch/v1
kind: CronJob
metadata: {{- include "tenure.metadata" (list . "-backup" "backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    metadata:
      labels: {{- include "tenure.labels" (list . "backup") | nindent 8 }}
    spec: {{- $job | nindent 6 }}
---
# Makes a backup at once, and again when the job changes. This shows wrong settings early. It also binds the volume: many storage classes
# wait for the first pod, and `helm --wait` waits for the volume.
apiVersion: batch/v1
kind: Job
metadata: {{- include "tenure.metadata" (list . (printf "-backup-%s" (sha256sum $job | trunc 8)) "backup") | nindent 2 }}
spec: {{- $job | nindent 2 }}
{{- end }}
{{- end }}
