# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a fleet without trouble, with a paused flush
    interval: 15s
    input_series:
      - {series: lockkeeper_redis_up, values: 1x80}
      - {series: 'lockkeeper_schedule_processes{schedule="nightly"}', values: 2x80}
      - {series: 'lockkeeper_schedule_job_ok{schedule="nightly",name="report"}', values: 1x80}
      - {series: 'lockkeeper_flush_oldest_change_seconds{name="players"}', values: 0+15x80}
      - {series: 'lockkeeper_flush_paused{name="players"}', values: 1x80}
      - {series: 'lockkeeper_flush_parked_keys{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_emptied{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_restored{name="players"}', values: 0x80}
      - {series: 'lockkeeper_flush_nothing_fits{name="players",table="views"}', values: 0x80}
      - {series: 'lockkeeper_flush_ignored_entries{name="players",table="views"}', values: 1x10 2x70}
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
              summary: The job report of nightly has failed, or has not succeeded for two of its intervals
              description: "See what it said: lockkeeper schedule history -f FILE report"
      - alertname: LockkeeperRedisEmptied
        eval_time: 0s # at once
        exp_alerts:
          - exp_labels: {severity: critical, name: players}
            exp_annotations:
              summary: Redis has lost the data of players, and the job changes no row until you decide
              description: "Fill Redis from the rows: lockkeeper flush load -f FILE. Or let new keys replace their rows: lockkeeper flush resume --accept-empty -f FILE"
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
          - {labels: '{alertname="LockkeeperScanFailing"}', value: 1}
          - {labels: '{alertname="LockkeeperKeysParked"}', value: 1}
          - {labels: '{alertname="LockkeeperFlushStopped"}', value: 1}
          - {labels: '{alertname="LockkeeperNoStandby"}', value: 1}
          - {labels: '{alertname="LockkeeperLocksLost"}', value: 1}
