# render.sh writes this file from the chart. docs/howto/kubernetes.md says how to deploy it.
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: site
  # Like the volumes of the nodes, it outlives the installation.
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 4Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: site
spec:
  selector: {app: paxos-bank-site}
  ports:
    - {name: https, port: 8000}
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
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: site
          image: localhost/paxos-bank:local
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          args: [site]
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {apiVersion: v1, fieldPath: metadata.namespace}}
            - name: PAXOS_BANK_HOSTS
              value: "localhost,127.0.0.1,[::1],site,site.$(NAMESPACE),site.$(NAMESPACE).svc,site.$(NAMESPACE).svc.cluster.local"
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
            limits:
              memory: 2Gi
            requests:
              cpu: 250m
              memory: 512Mi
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
