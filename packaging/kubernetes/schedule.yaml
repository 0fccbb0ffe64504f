# Three scheduler pods; each tick runs on one of them. Insert your image, address, password and task, and run:
# kubectl apply -f schedule.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockkeeper-tasks
data:
  tasks.yaml: |
    schedule: tasks
    timezone: UTC
    jobs:
      - name: report
        cron: "30 2 * * *"
        # Lockkeeper's image has no other program, and no shell. For your own task, add the binary to your image:
        #   COPY --from=lockkeeper /lockkeeper /lockkeeper
        run: [/lockkeeper, version]
---
apiVersion: v1
kind: Secret
metadata:
  name: lockkeeper-tasks
stringData:
  redis-password: change-me
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: lockkeeper-tasks
  labels: &labels
    app.kubernetes.io/name: lockkeeper
    app.kubernetes.io/instance: tasks
spec:
  replicas: 3
  # A rollout stops an old pod only after a new one has been ready for this long, so a pod with an invalid
  # schedule file or a wrong Redis address replaces none.
  minReadySeconds: 30
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      # On shutdown, a run gets the --finish time plus a 10 s grace period. on_failure, pings and the exit take up to 45 s.
      terminationGracePeriodSeconds: 115
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: schedule
          image: registry.example.com/lockkeeper:v1
          command: [/lockkeeper] # your own image has another entry point
          # Add --reload to apply changes to the ConfigMap without restarting the pods.
          args: [schedule, run, -f, /etc/lockkeeper/tasks.yaml, --finish, 1m, --metrics, ":7576"]
          # This port has no authentication, and exposes the names of jobs. Restrict it with a NetworkPolicy.
          ports:
            - {name: metrics, containerPort: 7576}
          # The pod is ready while Redis responds. There is no liveness probe, because a restart wouldn't fix an outage.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          env:
            - name: LOCKKEEPER_REDIS
              value: redis://redis.example.com:6379
            - name: LOCKKEEPER_REDIS_PASSWORD
              valueFrom:
                secretKeyRef: {name: lockkeeper-tasks, key: redis-password}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/lockkeeper
              readOnly: true
            - name: tmp # for the jobs' temporary files, because the root file system is read-only
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
        - name: config
          configMap:
            name: lockkeeper-tasks
