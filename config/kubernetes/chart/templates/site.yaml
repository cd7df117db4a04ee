apiVersion: v1
kind: Service
metadata:
  name: site
spec:
  selector: {app: paxos-bank-site}
  ports:
    - {name: https, port: 8000}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: site
  # Like the volumes of the nodes, it outlives the installation.
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storageClass }}
  storageClassName: {{ . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.site.storage }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: site
spec:
  # One pod, since the site stores its users and recordings in a folder.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: paxos-bank-site}
  template:
    metadata:
      labels: {app: paxos-bank-site}
    spec:
      {{- include "bank.pod" . | nindent 6 }}
      containers:
        - name: site
          {{- include "bank.container" . | nindent 10 }}
          args: [site]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}
            - name: PAXOS_BANK_HOSTS
              value: "localhost,127.0.0.1,[::1],site,site.$(NAMESPACE),site.$(NAMESPACE).svc,site.$(NAMESPACE).svc.{{ .Values.clusterDomain }}{{ range .Values.site.names }},{{ include "bank.allowedHost" . }}{{ end }}"
          ports:
            - {name: https, containerPort: 8000}
          # Not /api/health/ready/, which asks for leaders: people need the site most while there is none.
          startupProbe:
            httpGet: &request
              path: /api/health/live/
              port: https
              scheme: HTTPS
              httpHeaders: [{name: Host, value: localhost}]
            failureThreshold: 60
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            httpGet: *request
            periodSeconds: 20
            timeoutSeconds: 5
          readinessProbe:
            httpGet: *request
            periodSeconds: 20
            timeoutSeconds: 5
          resources:
            {{- toYaml .Values.site.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: site}
        - name: secret
          secret: {secretName: paxos-bank}
        - name: tmp
          # Private banks run here, and each of their nodes may keep 256 MiB of history.
          emptyDir: {sizeLimit: 4Gi}
