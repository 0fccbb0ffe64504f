# Alerts for the metrics of `lockkeeper serve` and of processes with --metrics.
# docs/operations/monitoring.md says how to use them. The runbook_url of each alert is its section of the manual.
groups:
  - name: lockkeeper
    rules:
      # Most other alerts depend on serve. The three lines find a target that is down, a scrape job that has lost all
      # its targets, and a Prometheus that has no serve at all.
      - alert: LockkeeperServeGone
        expr: |
          (up == 0 and on (job, instance) max_over_time(lockkeeper_redis_up[7d]))
          or on (job) (max by (job) (max_over_time(lockkeeper_redis_up[1d])) unless on (job) lockkeeper_redis_up)
          or on () absent(lockkeeper_redis_up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus gets no metrics from lockkeeper serve{{ with $labels.instance }} at {{ . }}{{ end }}
          description: No alert about schedules and flushes can fire meanwhile. Start serve, or see the error on the Targets page of Prometheus.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/monitoring.md#alerts
      - alert: LockkeeperRedisSilent
        expr: lockkeeper_redis_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis does not answer Lockkeeper
          description: Locks can't be taken, and changes are not flushed. Nothing else is known of the fleet meanwhile.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/redis.md#doctor
      - alert: LockkeeperRedisUnreadable
        expr: min without (part) (lockkeeper_readable) == 0 unless lockkeeper_redis_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis answers, but lockkeeper serve can't read the schedules, flushes or locks
          description: "Their alerts can't fire meanwhile. See the reason, such as a missing right, at /check/ or with: lockkeeper status"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/redis.md#rights
      - alert: LockkeeperScheduleStopped
        expr: lockkeeper_schedule_processes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No process runs the schedule {{ $labels.schedule }}
          description: "Start one: lockkeeper schedule run -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/guides/schedule.md#start-on-two-machines
      - alert: LockkeeperJobNotSucceeding
        expr: lockkeeper_schedule_job_ok == 0 and on (schedule) lockkeeper_schedule_processes > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The job {{ $labels.name }} of {{ $labels.schedule }} has failed, or has not succeeded for two of its intervals
          description: "See what it said: lockkeeper schedule history {{ $labels.schedule }}/{{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/schedule.md#when-a-run-fails
      - alert: LockkeeperScheduleReloadFailed
        expr: lockkeeper_schedule_reload_ok == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not reload the schedule {{ $labels.schedule }}, and still runs the old jobs"
          description: Fix the file. The scheduler's log has the error.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/schedule.md#reloading
      - alert: LockkeeperChangesWait
        expr: lockkeeper_flush_oldest_change_seconds > 60 unless on (name) lockkeeper_flush_paused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The oldest change of {{ $labels.name }} waits for {{ $value | humanizeDuration }}
          description: "See what keeps it: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperRedisEmptied
        expr: lockkeeper_flush_emptied == 1
        labels: {severity: critical}
        annotations:
          summary: Redis has lost the data of {{ $labels.name }}, and the job changes no row until you decide
          description: "See your choices, and what each discards: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-redis-loses-its-data
      - alert: LockkeeperRestored
        expr: lockkeeper_flush_restored == 1
        labels: {severity: critical}
        annotations:
          summary: Redis or the database of {{ $labels.name }} has gone back in time, and the job takes nothing until you decide
          description: "See your choices, and what each discards: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#after-a-restore
      - alert: LockkeeperEntriesDoNotFit
        expr: lockkeeper_flush_nothing_fits == 1 or delta(lockkeeper_flush_ignored_entries[5m]) > 0
        for: 10m # longer than the range, so that a single new entry is not enough
        labels: {severity: warning}
        annotations:
          summary: Entries stay in Redis, because they do not fit the mapping {{ $labels.table }} of {{ $labels.name }}
          description: "See the reason: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperScanFailing
        expr: lockkeeper_flush_scan_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A scan of {{ $labels.name }} fails, so changes may not reach the database
          description: "See the reason: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperKeysParked
        expr: lockkeeper_flush_parked_keys > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} keys of {{ $labels.name }} can't be written to the database"
          description: "If their rows are missing and that is normal, set no_row: drop in the mapping. See the reasons: lockkeeper flush parked ls -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#parked-keys
      - alert: LockkeeperFlushStopped
        expr: lockkeeper_flush_active == 0
        for: 30s # three times the default TTL, after which a standby takes over
        labels: {severity: critical}
        annotations:
          summary: No process flushes {{ $labels.name }}
          description: "Start one: lockkeeper flush run -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      # Any other reason for which the check of a flush fails. It waits longer than the alerts that it defers to.
      - alert: LockkeeperFlushCheckFails
        expr: |
          lockkeeper_flush_ok == 0 unless on (job, instance, name)
          ALERTS{alertstate="firing", alertname=~"Lockkeeper(ChangesWait|RedisEmptied|Restored|ScanFailing|KeysParked|FlushStopped)"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The check of the flush {{ $labels.name }} fails
          description: "See the reason: lockkeeper flush status -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-a-job-halts
      # The alerts of a job end when Redis loses its keys, and its check answers 404. These two then fire for a day.
      - alert: LockkeeperFlushVanished
        expr: |
          (max by (job, name) (max_over_time(lockkeeper_flush_ok[1d])) unless on (job, name) lockkeeper_flush_ok)
          and on (job) min by (job) (lockkeeper_readable{part="flushes"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Redis no longer knows the flush {{ $labels.name }}
          description: "Unless you have removed the job, Redis has lost its data and no process flushes: lockkeeper doctor -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-redis-loses-its-data
      - alert: LockkeeperScheduleVanished
        expr: |
          (max by (job, schedule) (max_over_time(lockkeeper_schedule_processes[1d])) unless on (job, schedule) lockkeeper_schedule_processes)
          and on (job) min by (job) (lockkeeper_readable{part="schedules"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Redis no longer knows the schedule {{ $labels.schedule }}
          description: "Unless you have removed the schedule, start a process: lockkeeper schedule run -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/schedule.md#what-happens-when
      - alert: LockkeeperNoStandby
        expr: lockkeeper_flush_ready_standbys == 0 and on (name) lockkeeper_flush_active == 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: No process could take over {{ $labels.name }}
          description: Start a second one on another machine, or see why the standby can't reach the database.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperLocksLost
        expr: increase(lockkeeper_leases_lost_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: The process at {{ $labels.instance }} has lost {{ $value | printf "%.0f" }} locks within an hour
          description: It could not reach Redis in time, or got too little CPU. Its log names the reason.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/guarantees.md#what-happens-when
