# Alerts for the metrics of `lockkeeper serve` and of processes with --metrics; docs/SERVE.md says how to use them.
groups:
  - name: lockkeeper
    rules:
      - alert: LockkeeperRedisSilent
        expr: lockkeeper_redis_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis does not answer Lockkeeper
          description: Locks can't be taken, and changes are not flushed. Nothing else is known of the fleet meanwhile.
      - alert: LockkeeperScheduleStopped
        expr: lockkeeper_schedule_processes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No process runs the schedule {{ $labels.schedule }}
          description: "Start one: lockkeeper schedule run -f FILE"
      - alert: LockkeeperJobNotSucceeding
        expr: lockkeeper_schedule_job_ok == 0 and on (schedule) lockkeeper_schedule_processes > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The job {{ $labels.name }} of {{ $labels.schedule }} has failed, or has not succeeded for two of its intervals
          description: "See what it said: lockkeeper schedule history -f FILE {{ $labels.name }}"
      - alert: LockkeeperChangesWait
        expr: lockkeeper_flush_oldest_change_seconds > 60 unless on (name) lockkeeper_flush_paused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The oldest change of {{ $labels.name }} waits for {{ $value | humanizeDuration }}
          description: "See what keeps it: lockkeeper flush status -f FILE"
      - alert: LockkeeperRedisEmptied
        expr: lockkeeper_flush_emptied == 1
        labels: {severity: critical}
        annotations:
          summary: Redis has lost the data of {{ $labels.name }}, and the job changes no row until you decide
          description: "Fill Redis from the rows: lockkeeper flush load -f FILE. Or let new keys replace their rows: lockkeeper flush resume --accept-empty -f FILE"
      - alert: LockkeeperRestored
        expr: lockkeeper_flush_restored == 1
        labels: {severity: critical}
        annotations:
          summary: Redis or the database of {{ $labels.name }} has gone back in time, and the job takes nothing until you decide
          description: "Bring back the newer data. Or accept that some entries are written twice or stay lost: lockkeeper flush resume --accept-restored -f FILE"
      - alert: LockkeeperEntriesDoNotFit
        expr: lockkeeper_flush_nothing_fits == 1 or delta(lockkeeper_flush_ignored_entries[5m]) > 0
        for: 10m # longer than the range, so that a single new entry is not enough
        labels: {severity: warning}
        annotations:
          summary: Entries stay in Redis, because they do not fit the mapping {{ $labels.table }} of {{ $labels.name }}
          description: "See the reason: lockkeeper flush status -f FILE"
      - alert: LockkeeperScanFailing
        expr: lockkeeper_flush_scan_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A scan of {{ $labels.name }} fails, so changes may not reach the database
          description: "See the reason: lockkeeper flush status -f FILE"
      - alert: LockkeeperKeysParked
        expr: lockkeeper_flush_parked_keys > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys of {{ $labels.name }} can't be written to the database"
          description: "See the reasons: lockkeeper flush parked ls -f FILE"
      - alert: LockkeeperFlushStopped
        expr: lockkeeper_flush_active == 0
        for: 30s # three times the default TTL, after which a standby takes over
        labels: {severity: critical}
        annotations:
          summary: No process flushes {{ $labels.name }}
          description: "Start one: lockkeeper flush run -f FILE"
      - alert: LockkeeperNoStandby
        expr: lockkeeper_flush_ready_standbys == 0 and on (name) lockkeeper_flush_active == 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: No process could take over {{ $labels.name }}
          description: Start a second one on another machine, or see why the standby can't reach the database.
      - alert: LockkeeperLocksLost
        expr: increase(lockkeeper_leases_lost_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: The process at {{ $labels.instance }} has lost {{ $value | printf "%.0f" }} locks within an hour
          description: It could not reach Redis in time, or got too little CPU. Its log names the reason.
