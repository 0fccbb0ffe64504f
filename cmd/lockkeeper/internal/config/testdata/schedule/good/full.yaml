schedule: nightly
timezone: Europe/Berlin
ttl: 5s
history: 30
jobs:
  - name: report
    cron: 30 2 * * MON-FRI
    run: [/usr/bin/report, --all, 007, --all, ""]
    timeout: 30m
    grace: 1m
    max_hold: 1h
    min_hold: 1m
    jitter: 10s
    catch_up: none
    env: {TO: "boss", N: 010, EMPTY: ""}
    dir: /srv
  - name: sync
    every: 5m
    leader: true
    shell: |
      set -e
      rsync -a a/ b/
    max_hold: 4m
  - name: tokyo
    cron: "@daily"
    timezone: Asia/Tokyo
    run: ["true"]
    timeout: 1m
    retries: 3
    on_failure: [mail, -s, "no moon", ann]
    ping: https://hc-ping.com/5bf66975
