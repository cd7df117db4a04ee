{{- $next := printf "cluster-%d" (add1 .Values.clusters) }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $next }}
{{- fail (printf "clusters: the bank has %s, whose accounts would be lost. Did you forget --values?" $next) }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "cluster-1" }}
{{- /* A bank that was stopped by scaling it to 0 does not show its size. */}}
{{- if not (has (int .spec.replicas) (list 0 (int $.Values.nodesPerCluster))) }}
{{- fail (printf "nodesPerCluster: the bank has %v, which cannot become %v. Did you forget --values?" .spec.replicas $.Values.nodesPerCluster) }}
{{- end }}
{{- end -}}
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
{{- range $cluster := untilStep 1 (int (add1 .Values.clusters)) 1 }}
{{- $labels := printf "{app: paxos-bank, cluster: \"%d\"}" $cluster }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: cluster-{{ $cluster }}
  labels: {{ $labels }}
spec:
  serviceName: nodes
  replicas: {{ $.Values.nodesPerCluster }}
  # Nodes wait for each other, so one that is not ready must not hold up the next.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      terminationGracePeriodSeconds: 20
      {{- include "bank.pod" $ | nindent 6 }}
      affinity:
        podAntiAffinity:
          {{- if $.Values.separateWorkers }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{ $labels }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{ $labels }}
          {{- end }}
      containers:
        - name: node
          {{- include "bank.container" $ | nindent 10 }}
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
            {{- toYaml $.Values.node.resources | nindent 12 }}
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
        {{- with $.Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $.Values.node.storage }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: cluster-{{ $cluster }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
{{- end }}
