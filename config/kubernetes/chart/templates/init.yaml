{{- /*
Forms the bank. This is no hook: Helm would wait for the pods before it ran one, and they are ready only once the
bank is formed. An upgrade has no such Job, or it would silently replace a bank that has lost all its volumes.
*/ -}}
{{- if and .Release.IsInstall .Values.init }}
apiVersion: batch/v1
kind: Job
metadata:
  name: init
spec:
  template:
    spec:
      restartPolicy: OnFailure
      {{- include "bank.pod" . | nindent 6 }}
      containers:
        - name: init
          {{- include "bank.container" . | nindent 10 }}
          args: [init]
          resources:
            {{- toYaml .Values.node.resources | nindent 12 }}
          volumeMounts:
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret: {secretName: paxos-bank}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end }}
