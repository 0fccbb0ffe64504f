# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a fleet without trouble
    interval: 15s
    input_series:
      - {series: lockkeeper_redis_up, values: 1x80}
      - {series: 'lockkeeper_schedule_processes{schedule="nightly"}', values: 2x80}
      - {series: 'lockkeeper_schedule_job_ok{schedule="nightly",name="report"}', values: 1x80}
      - {series: 'lockkeeper_flush_oldest_change_seconds{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_ok{name="players"}', values: 1x80}
      - {series: 'lockkeeper_flush_paused{name="players"}', values: 1x80}
      - {series: 'lockkeeper_flush_parked_keys{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_emptied{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_restored{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_nothing_fits{name="players",table="views"}', values: 0x80}
      - {series: 'lockkeeper_flush_ignored_entries{name="players",table="views"}', values: 1x10 2x70}
      - {series: 'lockkeeper_flush_rows_missing{name="players",table="views"}', values: 0x80}
      - {series: 'lockkeeper_flush_scan_failing{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_active{name="players"}', values: 1x80}
      - {series: 'lockkeeper_flush_ready_standbys{name="players"}', values: 1x80}
      - {series: 'lockkeeper_leases_lost_total{instance="web-1:7576"}', values: 0x20 1x60}
    promql_expr_test:
      - {expr: 'count(ALERTS)', eval_time: 15m, exp_samples: []}
  - name: everything goes wrong
    interval: 15s
    input_series:
      - {series: lockkeeper_redis_up, values: 0x80}
      - {series: 'lockkeeper_readable{part="flushes"}', values: 0x80} # one alert is enough
      - {series: 'lockkeeper_flush_ok{name="players"}', values: 0x80} # here too
      - {series: 'lockkeeper_schedule_processes{schedule="nightly"}', values: 2x80}
      - {series: 'lockkeeper_schedule_processes{schedule="weekly"}', values: 0x80}
      - {series: 'lockkeeper_schedule_job_ok{schedule="nightly",name="report"}', values: 0x80}
      - {series: 'lockkeeper_schedule_job_ok{schedule="weekly",name="sweep"}', values: 0x80} # one alert is enough
      - {series: 'lockkeeper_flush_oldest_change_seconds{name="players"}', values: 0+15x80}
      - {series: 'lockkeeper_flush_paused{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_parked_keys{name="players"}', values: 3x80}
      - {series: 'lockkeeper_flush_emptied{name="players"}', values: 1x80}
      - {series: 'lockkeeper_flush_restored{name="orders"}', values: 1x80}
      - {series: 'lockkeeper_flush_nothing_fits{name="orders",table="views"}', values: 1x80}
      - {series: 'lockkeeper_flush_ignored_entries{name="orders",table="likes"}', values: 0+1x80}
      - {series: 'lockkeeper_flush_rows_missing{name="orders",table="views"}', values: 0x80}
      - {series: 'lockkeeper_flush_rows_missing{name="orders",table="likes"}', values: 1x80}
      - {series: 'lockkeeper_flush_scan_failing{name="orders"}', values: 1x80}
      - {series: 'lockkeeper_flush_active{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_active{name="orders"}', values: 1x80}
      - {series: 'lockkeeper_flush_ready_standbys{name="orders"}', values: 0x80}
      - {series: 'lockkeeper_leases_lost_total{instance="web-1:7576"}', values: 0x20 1 2 3x60}
    alert_rule_test:
      - alertname: LockkeeperJobNotSucceeding
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, schedule: nightly, name: report}
            exp_annotations:
              summary: Job nightly/report has failed, is late or can't run
              description: "lockkeeper status shows why. To check its recent runs: lockkeeper schedule history nightly/report"
              runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/reference/schedule.md#when-a-run-fails
      - alertname: LockkeeperRedisEmptied
        eval_time: 0s # at once
        exp_alerts:
          - exp_labels: {severity: critical, name: players}
            exp_annotations:
              summary: Flush job players is halted because Redis lost its data
              description: "Review the recovery options and what each discards: lockkeeper flush status players"
              runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/flush.md#when-redis-loses-its-data
      - alertname: LockkeeperRowsMissing
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, name: orders, table: likes}
            exp_annotations:
              summary: Mapping likes in flush job orders drops nearly everything, because its rows are missing
              description: "Dropped values can't be recovered. See the counts: lockkeeper flush status orders"
              runbook_url: https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/troubleshooting.md#rows-missing
      - alertname: LockkeeperScanFailing
        eval_time: 45s # the next scan may succeed
        exp_alerts: []
      - alertname: LockkeeperFlushStopped
        eval_time: 15s # a takeover
        exp_alerts: []
    promql_expr_test:
      - expr: 'sum by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperRedisSilent"}', value: 1}
          - {labels: '{alertname="LockkeeperScheduleStopped"}', value: 1}
          - {labels: '{alertname="LockkeeperJobNotSucceeding"}', value: 1}
          - {labels: '{alertname="LockkeeperChangesWait"}', value: 1}
          - {labels: '{alertname="LockkeeperRedisEmptied"}', value: 1}
          - {labels: '{alertname="LockkeeperRestored"}', value: 1}
          - {labels: '{alertname="LockkeeperEntriesDoNotFit"}', value: 2}
          - {labels: '{alertname="LockkeeperRowsMissing"}', value: 1}
          - {labels: '{alertname="LockkeeperScanFailing"}', value: 1}
          - {labels: '{alertname="LockkeeperKeysParked"}', value: 1}
          - {labels: '{alertname="LockkeeperFlushStopped"}', value: 1}
          - {labels: '{alertname="LockkeeperNoStandby"}', value: 1}
          - {labels: '{alertname="LockkeeperLocksLost"}', value: 1}
  - name: an application renames a field
    interval: 1m
    input_series:
      - {series: 'lockkeeper_flush_discarded_fields_total{name="audit",table="mapped"}', values: 0x200}
      - {series: 'lockkeeper_flush_discarded_fields_total{name="audit",table="renamed"}', values: 0x90 200x110}
      - {series: 'lockkeeper_flush_discarded_fields_total{name="audit",table="new"}', values: _x90 5x110}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="LockkeeperFieldsDiscarded"})', eval_time: 80m, exp_samples: []}
      - expr: 'count by (table) (ALERTS{alertname="LockkeeperFieldsDiscarded",alertstate="firing"})'
        eval_time: 95m
        exp_samples:
          - {labels: '{table="renamed"}', value: 1}
          - {labels: '{table="new"}', value: 1}
      - {expr: 'count(ALERTS{alertname="LockkeeperFieldsDiscarded"})', eval_time: 160m, exp_samples: []}
  - name: serve was never there
    interval: 1m
    input_series: []
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperServeGone"}', value: 1}
  - name: one of two servers is down, and so is a target of another program
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_redis_up{job="ops",instance="b"}', values: 1 1 stale}
      - {series: 'up{job="ops",instance="b"}', values: 1 1 0x20}
      - {series: 'up{job="ops",instance="other"}', values: 0x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperServeGone",instance="b"}', value: 1}
  - name: a scrape job has lost its only target
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_redis_up{job="shop",instance="b"}', values: 1 1 stale}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperServeGone"}', value: 1}
  - name: a new pod replaces the old one
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1 1 stale}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="a",name="players"}', values: 1 1 stale}
      - {series: 'lockkeeper_redis_up{job="ops",instance="b"}', values: _ _ _ 1x20}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="b",name="players"}', values: _ _ _ 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="b",part="flushes"}', values: _ _ _ 1x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples: []
  - name: serve may not scan
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="a",part="flushes"}', values: 1 1 0x20}
      - {series: 'lockkeeper_readable{job="ops",instance="a",part="locks"}', values: 1 1 0x20}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="a",name="players"}', values: 1 1 stale}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperRedisUnreadable",instance="a"}', value: 1}
  - name: a check fails for a reason without an alert of its own
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="a",name="players"}', values: 0x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperFlushCheckFails",instance="a"}', value: 1}
  - name: Redis has lost all keys, and no process is left
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="a",part="flushes"}', values: 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="a",part="schedules"}', values: 1x20}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="a",name="players"}', values: 0 0 stale}
      - {series: 'lockkeeper_schedule_processes{job="ops",instance="a",schedule="nightly"}', values: 0 0 stale}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperFlushVanished"}', value: 1}
          - {labels: '{alertname="LockkeeperScheduleVanished"}', value: 1}
  - name: a reload fails on two schedulers, and the file is soon fixed on one
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="a"}', values: 1x20}
      - {series: 'lockkeeper_schedule_reload_ok{job="cron",instance="b",schedule="nightly"}', values: 1 0x20}
      - {series: 'lockkeeper_schedule_reload_ok{job="cron",instance="c",schedule="nightly"}', values: 1 0 1x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperScheduleReloadFailed",instance="b"}', value: 1}
  - name: two jobs have an interval of five minutes, and one is stuck
    interval: 1m
    input_series:
      - {series: lockkeeper_redis_up, values: 1x20}
      - {series: 'lockkeeper_flush_oldest_change_seconds{name="healthy"}', values: 0+60x4 0+60x4}
      - {series: 'lockkeeper_flush_lag_limit_seconds{name="healthy"}', values: 360x20}
      - {series: 'lockkeeper_flush_oldest_change_seconds{name="stuck"}', values: 0+60x20}
      - {series: 'lockkeeper_flush_lag_limit_seconds{name="stuck"}', values: 360x20}
    promql_expr_test:
      - expr: 'count by (alertname, name) (ALERTS{alertstate="firing"})'
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="LockkeeperChangesWait",name="stuck"}', value: 1}
  # In the tests below, staging and production use the same names. For the matching rules, see
  # https://prometheus.io/docs/prometheus/latest/querying/operators/#vector-matching
  - name: staging is paused, and production lags
    interval: 1m
    input_series:
      - {series: lockkeeper_redis_up, values: 1x20}
      - {series: 'lockkeeper_flush_oldest_change_seconds{env="production",name="views"}', values: 600x20}
      - {series: 'lockkeeper_flush_paused{env="production",name="views"}', values: 0x20}
      - {series: 'lockkeeper_flush_oldest_change_seconds{env="staging",name="views"}', values: 600x20}
      - {series: 'lockkeeper_flush_paused{env="staging",name="views"}', values: 1x20}
    promql_expr_test:
      - expr: 'count by (alertname, env) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperChangesWait",env="production"}', value: 1}
  - name: staging is stopped, and production runs
    interval: 1m
    input_series:
      - {series: lockkeeper_redis_up, values: 1x20}
      - {series: 'lockkeeper_schedule_processes{instance="production",schedule="nightly"}', values: 2x20}
      - {series: 'lockkeeper_schedule_job_ok{instance="production",schedule="nightly",name="report"}', values: 0x20}
      - {series: 'lockkeeper_flush_active{instance="production",name="views"}', values: 1x20}
      - {series: 'lockkeeper_flush_ready_standbys{instance="production",name="views"}', values: 0x20}
      - {series: 'lockkeeper_flush_ok{instance="production",name="views"}', values: 0x20}
      - {series: 'lockkeeper_schedule_processes{instance="staging",schedule="nightly"}', values: 0x20}
      - {series: 'lockkeeper_schedule_job_ok{instance="staging",schedule="nightly",name="report"}', values: 0x20}
      - {series: 'lockkeeper_flush_active{instance="staging",name="views"}', values: 0x20}
      - {series: 'lockkeeper_flush_ready_standbys{instance="staging",name="views"}', values: 0x20}
      - {series: 'lockkeeper_flush_ok{instance="staging",name="views"}', values: 0x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperJobNotSucceeding",instance="production"}', value: 1}
          - {labels: '{alertname="LockkeeperNoStandby",instance="production"}', value: 1}
          - {labels: '{alertname="LockkeeperFlushCheckFails",instance="production"}', value: 1}
          - {labels: '{alertname="LockkeeperScheduleStopped",instance="staging"}', value: 1}
          - {labels: '{alertname="LockkeeperFlushStopped",instance="staging"}', value: 1}
  - name: production loses its keys, and staging is in the same scrape job
    interval: 1m
    input_series:
      - {series: 'lockkeeper_redis_up{job="ops",instance="production"}', values: 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="production",part="flushes"}', values: 1x20}
      - {series: 'lockkeeper_readable{job="ops",instance="production",part="schedules"}', values: 1x20}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="production",name="views"}', values: 1 1 stale}
      - {series: 'lockkeeper_schedule_processes{job="ops",instance="production",schedule="nightly"}', values: 1 1 stale}
      - {series: 'lockkeeper_flush_ok{job="ops",instance="staging",name="views"}', values: 1x20}
      - {series: 'lockkeeper_schedule_processes{job="ops",instance="staging",schedule="nightly"}', values: 1x20}
    promql_expr_test:
      - expr: 'count by (alertname, instance) (ALERTS{alertstate="firing"})'
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="LockkeeperFlushVanished",instance="production"}', value: 1}
          - {labels: '{alertname="LockkeeperScheduleVanished",instance="production"}', value: 1}
