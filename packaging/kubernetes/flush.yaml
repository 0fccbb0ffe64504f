# An active/standby pair that flushes changes in Redis into PostgreSQL. Insert your image, addresses,
# passwords and mappings, and run: kubectl apply -f flush.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockkeeper-players
data:
  players.yaml: |
    job: players
    database: postgres://flusher@db.example.com/game
    mappings:
      - keys: "player:{id}"
        table: player
        create: true
        key:
          id: int64
        columns:
          name: text
          score: {type: int64, field: points}
---
apiVersion: v1
kind: Secret
metadata:
  name: lockkeeper-players
stringData:
  redis-password: change-me
  database-password: change-me
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lockkeeper-players
  labels: &labels
    app.kubernetes.io/name: lockkeeper
    app.kubernetes.io/instance: players
spec:
  replicas: 2 # one is active, the other stands by
  # A rollout stops an old pod only after a new one has been ready for this long, so a pod with an invalid
  # config file or a wrong address replaces none.
  minReadySeconds: 30
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # On shutdown, the worker finishes its current batch and releases the lock.
      terminationGracePeriodSeconds: 60
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity: # spread the pods across nodes
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: *labels
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: flush
          image: registry.example.com/lockkeeper:v1
          args: [flush, run, -f, /etc/lockkeeper/players.yaml, --migrate, --metrics, ":7576"]
          # This port has no authentication, and exposes the names of jobs and tables. A NetworkPolicy can keep
          # other pods out.
          ports:
            - {name: metrics, containerPort: 7576}
          # The pod is ready once it has reached Redis and the job's database, also while the job is halted.
          # It has no liveness probe: the process waits while a server is down, and a restart would not help.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          env:
            - name: LOCKKEEPER_REDIS
              value: redis://redis.example.com:6379
            - name: LOCKKEEPER_LOG_FORMAT
              value: json
            - name: LOCKKEEPER_REDIS_PASSWORD
              valueFrom:
                secretKeyRef: {name: lockkeeper-players, key: redis-password}
            - name: LOCKKEEPER_DATABASE_PASSWORD
              valueFrom:
                secretKeyRef: {name: lockkeeper-players, key: database-password}
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/lockkeeper
              readOnly: true
      volumes:
        - name: config
          configMap:
            name: lockkeeper-players
---
# Keep one of the two pods running while nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lockkeeper-players
spec:
  minAvailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: lockkeeper
      app.kubernetes.io/instance: players
