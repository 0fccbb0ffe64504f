// Package metrics exports Prometheus metrics. [Fleet] covers everything in a Redis deployment, for lockkeeper
// serve. [Process] covers a single process, for --metrics.
//
// Metric names start with lockkeeper_, and times are in seconds. Job and lock names use the label "name", because
// Prometheus sets "job" itself. Per-lock series are opt-in, since there may be a million locks.
package metrics
