# Alerts for the metrics of `lockkeeper serve` and of processes with --metrics.
# docs/operations/monitoring.md explains how to use them. Each runbook_url links to the manual.
# Staging and production may use the same names, so a join on a name must also compare the target's labels.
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
          summary: Prometheus can't scrape lockkeeper serve{{ with $labels.instance }} at {{ . }}{{ end }}
          description: Schedule and flush alerts can't fire until this is fixed. Start serve, or check the Prometheus Targets page for the error.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/monitoring.md#alerts
      - alert: LockkeeperRedisSilent
        expr: lockkeeper_redis_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis is not responding to Lockkeeper
          description: Locks can't be acquired, changes are not being flushed, and the state of all jobs is unknown.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/doctor.md
      - alert: LockkeeperRedisUnreadable
        expr: min without (part) (lockkeeper_readable) == 0 unless lockkeeper_redis_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Redis is up, but lockkeeper serve can't read schedules, flush jobs or locks
          description: "Their alerts can't fire until this is fixed. For the cause, such as a missing permission, open /check/ or run: lockkeeper status"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/redis-acl.md
      - alert: LockkeeperScheduleStopped
        expr: lockkeeper_schedule_processes == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No scheduler is running for schedule {{ $labels.schedule }}
          description: "Start one: lockkeeper schedule run -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/guides/schedule.md#start-on-two-machines
      - alert: LockkeeperJobNotSucceeding
        expr: lockkeeper_schedule_job_ok == 0 and ignoring (name) lockkeeper_schedule_processes > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.schedule }}/{{ $labels.name }} has failed, is late or can't run
          description: "lockkeeper status shows why. To check its recent runs: lockkeeper schedule history {{ $labels.schedule }}/{{ $labels.name }}"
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
        expr: |
          lockkeeper_flush_oldest_change_seconds > 60
          unless lockkeeper_flush_oldest_change_seconds <= lockkeeper_flush_lag_limit_seconds
          unless lockkeeper_flush_paused == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The oldest change in flush job {{ $labels.name }} has been pending for {{ $value | humanizeDuration }}
          description: "Find the cause: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperRedisEmptied
        expr: lockkeeper_flush_emptied == 1
        labels: {severity: critical}
        annotations:
          summary: Flush job {{ $labels.name }} is halted because Redis lost its data
          description: "Review the recovery options and what each discards: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-redis-loses-its-data
      - alert: LockkeeperRestored
        expr: lockkeeper_flush_restored == 1
        labels: {severity: critical}
        annotations:
          summary: Flush job {{ $labels.name }} has halted its take mappings because Redis or the database reverted to an earlier state
          description: "Review the recovery options and what each discards: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#after-a-restore
      - alert: LockkeeperEntriesDoNotFit
        expr: lockkeeper_flush_nothing_fits == 1 or delta(lockkeeper_flush_ignored_entries[5m]) > 0
        for: 10m # longer than the range, so that a single new entry is not enough
        labels: {severity: warning}
        annotations:
          summary: Entries remain in Redis because they don't match mapping {{ $labels.table }} in flush job {{ $labels.name }}
          description: "Find the cause: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      # If a table is meant to have rows for only a few IDs, silence this alert for its name and table labels.
      - alert: LockkeeperRowsMissing
        expr: lockkeeper_flush_rows_missing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Mapping {{ $labels.table }} in flush job {{ $labels.name }} drops nearly everything, because its rows are missing
          description: "Dropped values can't be recovered. See the counts: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/troubleshooting.md#rows-missing
      # If a mapping discards fields on purpose, silence this alert for its name and table labels.
      # The second line covers a worker's first transactions, which may precede its first scrape.
      - alert: LockkeeperFieldsDiscarded
        expr: |
          increase(lockkeeper_flush_discarded_fields_total[1h]) > 0
          or (lockkeeper_flush_discarded_fields_total > 0 unless last_over_time(lockkeeper_flush_discarded_fields_total[1h] offset 1h))
        labels: {severity: warning}
        annotations:
          summary: Mapping {{ $labels.table }} in flush job {{ $labels.name }} discards fields that no column reads
          description: "If your application has renamed a field, its values are being lost. See the names: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#discarded-fields
      - alert: LockkeeperScanFailing
        expr: lockkeeper_flush_scan_failing == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: A scan in flush job {{ $labels.name }} is failing, so changes may not reach the database
          description: "Find the cause: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperKeysParked
        expr: lockkeeper_flush_parked_keys > 0
        labels: {severity: warning}
        annotations:
          summary: "Flush job {{ $labels.name }} has {{ $value }} parked keys that can't be written to the database"
          description: "If missing rows are the cause and are expected, set no_row: drop in the mapping. List the reasons: lockkeeper flush parked ls {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#parked-keys
      - alert: LockkeeperFlushStopped
        expr: lockkeeper_flush_active == 0
        for: 30s # three times the default TTL, after which a standby takes over
        labels: {severity: critical}
        annotations:
          summary: Flush job {{ $labels.name }} has no active worker
          description: "Start one: lockkeeper flush run -f FILE, or the Go service that runs the job"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      # Covers any other cause of a failing flush health check. It waits longer than the alerts that it defers to.
      - alert: LockkeeperFlushCheckFails
        expr: |
          lockkeeper_flush_ok == 0 unless on (job, instance, name)
          ALERTS{alertstate="firing", alertname=~"Lockkeeper(ChangesWait|RedisEmptied|Restored|ScanFailing|KeysParked|FlushStopped)"}
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Flush job {{ $labels.name }} is failing its health check
          description: "Find the cause: lockkeeper flush status {{ $labels.name }}"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-a-job-halts
      # When Redis loses a job's keys, its alerts resolve and its health check returns 404. These two then fire for a day.
      # Each looks at the whole scrape job, in case serve has been replaced too, and then at each target.
      - alert: LockkeeperFlushVanished
        expr: |
          (max by (job, name) (max_over_time(lockkeeper_flush_ok[1d])) unless on (job, name) lockkeeper_flush_ok)
          and on (job) min by (job) (lockkeeper_readable{part="flushes"}) == 1
          or on (job, name) (
            (max_over_time(lockkeeper_flush_ok[1d]) unless lockkeeper_flush_ok)
            and ignoring (name, part) lockkeeper_readable{part="flushes"} == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Flush job {{ $labels.name }} has disappeared from Redis
          description: "Unless you have removed the job, Redis has lost its data and no worker is running. Diagnose it with: lockkeeper doctor -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-redis-loses-its-data
      - alert: LockkeeperScheduleVanished
        expr: |
          (max by (job, schedule) (max_over_time(lockkeeper_schedule_processes[1d])) unless on (job, schedule) lockkeeper_schedule_processes)
          and on (job) min by (job) (lockkeeper_readable{part="schedules"}) == 1
          or on (job, schedule) (
            (max_over_time(lockkeeper_schedule_processes[1d]) unless lockkeeper_schedule_processes)
            and ignoring (schedule, part) lockkeeper_readable{part="schedules"} == 1
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Schedule {{ $labels.schedule }} has disappeared from Redis
          description: "Unless you have removed the schedule, start a scheduler: lockkeeper schedule run -f FILE"
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/schedule.md#what-happens-when
      - alert: LockkeeperNoStandby
        expr: lockkeeper_flush_ready_standbys == 0 and lockkeeper_flush_active == 1
        for: 10m
        labels: {severity: info}
        annotations:
          summary: Flush job {{ $labels.name }} has no ready standby
          description: Start a worker on another host, or check why the standby can't reach the database.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#states
      - alert: LockkeeperLocksLost
        expr: increase(lockkeeper_leases_lost_total[1h]) > 2
        labels: {severity: warning}
        annotations:
          summary: The process at {{ $labels.instance }} has lost {{ $value | printf "%.0f" }} locks within an hour
          description: It could not reach Redis in time, or was starved of CPU. Check its log for the cause.
          runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/guarantees.md#what-happens-when
