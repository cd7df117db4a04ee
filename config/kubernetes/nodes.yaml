# render.sh writes this file from the chart. docs/howto/kubernetes.md says how to deploy it.
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cluster-1
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: paxos-bank, cluster: "1"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cluster-2
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: paxos-bank, cluster: "2"}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cluster-3
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: paxos-bank, cluster: "3"}
---
apiVersion: v1
kind: Service
metadata:
  name: nodes
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: paxos-bank}
  ports:
    - {name: first, port: 7101}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cluster-1
  labels: {app: paxos-bank, cluster: "1"}
spec:
  serviceName: nodes
  replicas: 3
  # Nodes wait for each other, so one that is not ready must not hold up the next.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: paxos-bank, cluster: "1"}
  template:
    metadata:
      labels: {app: paxos-bank, cluster: "1"}
    spec:
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: paxos-bank, cluster: "1"}
      containers:
        - name: node
          image: localhost/paxos-bank:local
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          args: [node]
          # Only whether the process answers: a node without a leader is in order, and others need it to elect one.
          startupProbe:
            exec: {command: [pod, alive]}
            failureThreshold: 60
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: [pod, alive]}
            periodSeconds: 20
            timeoutSeconds: 5
          # The disruption budget gives up a pod only while the others are ready, so ready means: votes.
          readinessProbe:
            exec: {command: [pod, votes]}
            periodSeconds: 5
            successThreshold: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret: {secretName: paxos-bank}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cluster-2
  labels: {app: paxos-bank, cluster: "2"}
spec:
  serviceName: nodes
  replicas: 3
  # Nodes wait for each other, so one that is not ready must not hold up the next.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: paxos-bank, cluster: "2"}
  template:
    metadata:
      labels: {app: paxos-bank, cluster: "2"}
    spec:
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: paxos-bank, cluster: "2"}
      containers:
        - name: node
          image: localhost/paxos-bank:local
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          args: [node]
          # Only whether the process answers: a node without a leader is in order, and others need it to elect one.
          startupProbe:
            exec: {command: [pod, alive]}
            failureThreshold: 60
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: [pod, alive]}
            periodSeconds: 20
            timeoutSeconds: 5
          # The disruption budget gives up a pod only while the others are ready, so ready means: votes.
          readinessProbe:
            exec: {command: [pod, votes]}
            periodSeconds: 5
            successThreshold: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret: {secretName: paxos-bank}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cluster-3
  labels: {app: paxos-bank, cluster: "3"}
spec:
  serviceName: nodes
  replicas: 3
  # Nodes wait for each other, so one that is not ready must not hold up the next.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: paxos-bank, cluster: "3"}
  template:
    metadata:
      labels: {app: paxos-bank, cluster: "3"}
    spec:
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: paxos-bank, cluster: "3"}
      containers:
        - name: node
          image: localhost/paxos-bank:local
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          args: [node]
          # Only whether the process answers: a node without a leader is in order, and others need it to elect one.
          startupProbe:
            exec: {command: [pod, alive]}
            failureThreshold: 60
            periodSeconds: 2
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: [pod, alive]}
            periodSeconds: 20
            timeoutSeconds: 5
          # The disruption budget gives up a pod only while the others are ready, so ready means: votes.
          readinessProbe:
            exec: {command: [pod, votes]}
            periodSeconds: 5
            successThreshold: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret: {secretName: paxos-bank}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Gi}
