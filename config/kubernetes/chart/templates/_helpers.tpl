{{/* What the specs of all pods share. It meets the Pod Security Standard "restricted". */}}
{{- define "bank.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "bank.container" -}}
image: {{ .Values.image }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
{{- end }}

{{/* A certificate's name as Django's host check wants it: a wildcard is a leading dot, and IPv6 is in brackets. */}}
{{- define "bank.allowedHost" -}}
{{ if regexMatch "^[0-9a-fA-F]*:.*:" . }}[{{ . }}]{{ else }}{{ replace "*." "." . }}{{ end }}
{{- end }}
