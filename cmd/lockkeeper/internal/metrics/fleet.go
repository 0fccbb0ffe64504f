package metrics

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// Handler serves a collector's metrics along with the standard Go runtime and process metrics.
func Handler(c prometheus.Collector) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
}

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("lockkeeper_"+name, help, labels, nil)
}

// Descriptors of the Fleet metrics.
var (
	redisUp        = describe("redis_up", "1 if Redis is responding. Otherwise, lockkeeper_readable is 0 and all other fleet metrics are absent.")
	readable       = describe("readable", "1 if this part (schedules, flush jobs or locks) could be read from Redis. Otherwise, its metrics are absent.", "part")
	redisRoundTrip = describe("redis_round_trip_seconds", "Round-trip time to Redis.")

	locksHeld    = describe("locks_held", "Number of locks currently held.")
	locksWaiting = describe("locks_waiting", "Total length of all wait queues. Counts each waiting process, or each waiting call for semaphores and shared locks.")
	lockHeld     = describe("lock_held_seconds", "Time since the lock was acquired by its oldest current holder. Requires --lock-metrics.", "name")
	lockHolders  = describe("lock_holders", "Number of holders of the lock, capped at 1000. Requires --lock-metrics.", "name")
	lockWaiting  = describe("lock_waiting", "Length of the lock's wait queue. Requires --lock-metrics.", "name")

	scheduleProcesses = describe("schedule_processes", "Number of schedulers running the schedule.", "schedule")
	jobOK             = describeJob("ok", "1 if the job's health check (/check/schedule/SCHEDULE/JOB) passes.")
	jobPaused         = describeJob("paused", "1 if the job is paused.")
	jobRunning        = describeJob("running", "1 if the job is running.")
	jobWaiting        = describeJob("waiting", "1 if the job is waiting for a semaphore slot. Absent for jobs without a semaphore.")
	jobNext           = describeJob("next_timestamp_seconds", "Unix time of the job's next run.")
	jobLastRun        = describeJob("last_run_timestamp_seconds", "Unix time when the last run ended.")
	jobLastSuccess    = describeJob("last_success_timestamp_seconds", "Unix time when the last successful run ended, if it is among the last 100 runs.")
	jobLastDuration   = describeJob("last_duration_seconds", "Duration of the last run.")

	flushOK          = describeFlush("ok", "1 if the job's health check (/check/flush/JOB) passes.")
	flushOldest      = describeFlush("oldest_change_seconds", "Age of the oldest change not yet written to the database.")
	flushLagLimit    = describeFlush("lag_limit_seconds", "Age at which a pending change fails the health check: the job's interval plus one minute.")
	flushDirty       = describeFlush("dirty_keys", "Number of Redis keys with changes not yet written to the database.")
	flushParked      = describeFlush("parked_keys", "Number of keys parked because they can't be written to the database.")
	flushPaused      = describeFlush("paused", "1 if the job is paused.")
	flushEmptied     = describeFlush("emptied", "1 if the job is halted because Redis lost its data.")
	flushScanFails   = describeFlush("scan_failing", "1 if the most recent scan of any mapping failed.")
	flushRestored    = describeFlush("restored", "1 if the job stopped consuming entries because Redis or the database was restored to an older state.")
	flushBacklog     = describe("flush_backlog_entries", "Lower bound on the number of entries in a take mapping's backlog. Absent if no worker is active.", "name", "table")
	flushIgnored     = describe("flush_ignored_entries", "Number of keys, fields and members that the last scan left in Redis because they don't match the mapping.", "name", "table")
	flushNothingFits = describe("flush_nothing_fits", "1 if the mapping's Redis keys exist, but none of their contents match the mapping.", "name", "table")
	flushRowsMissing = describe("flush_rows_missing", "1 if the mapping keeps dropping the values of nearly all its rows. Absent if no worker is active.", "name", "table")
	flushActive      = describeFlush("active", "1 if the job has an active worker.")
	flushStandbys    = describeFlush("ready_standbys", "Number of standby workers ready to take over.")
	flushLastPass    = describeFlush("last_pass_timestamp_seconds", "Unix time when a worker last completed a pass without errors.")
	flushRefused     = describeFlush("refused_writes_total", "Total number of stale writes rejected because another worker had taken over.")
)

func describeJob(name, help string) *prometheus.Desc {
	return describe("schedule_job_"+name, help, "schedule", "name")
}

func describeFlush(name, help string) *prometheus.Desc { return describe("flush_"+name, help, "name") }

// A Fleet collects metrics for all schedules, flush jobs and locks in a Redis deployment.
type Fleet struct {
	Collector *monitor.Collector
	Locks     string // pattern that selects locks for per-lock metrics; "" for none

	mu      sync.Mutex
	refused map[string]*counter // keyed by flush job
}

// maxLocks limits the number of locks with per-lock metrics.
const maxLocks = 1000

// collectTimeout keeps a scrape within Prometheus's default timeout of 10 s.
const collectTimeout = 8 * time.Second

var _ prometheus.Collector = (*Fleet)(nil)

// Describe implements prometheus.Collector.
func (f *Fleet) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		redisUp, redisRoundTrip, readable, locksHeld, locksWaiting, lockHeld, lockHolders, lockWaiting,
		scheduleProcesses, jobOK, jobPaused, jobRunning, jobWaiting, jobNext, jobLastRun, jobLastSuccess, jobLastDuration,
		flushOK, flushOldest, flushDirty, flushParked, flushPaused, flushEmptied, flushScanFails, flushActive, flushStandbys, flushLastPass, flushRefused,
		flushLagLimit, flushRestored, flushBacklog, flushIgnored, flushNothingFits, flushRowsMissing,
	} {
		out <- d
	}
}

// A sender sends samples to Prometheus.
type sender chan<- prometheus.Metric

func (out sender) gauge(d *prometheus.Desc, value float64, labels ...string) {
	out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
}

func (out sender) flag(d *prometheus.Desc, is bool, labels ...string) {
	out.gauge(d, boolValue(is), labels...)
}

func boolValue(is bool) float64 {
	if is {
		return 1
	}

	return 0
}

// timestamp sends t as a Unix time, unless it is zero.
func (out sender) timestamp(d *prometheus.Desc, t time.Time, labels ...string) {
	if !t.IsZero() {
		out.gauge(d, float64(t.UnixMilli())/1000, labels...)
	}
}

// Collect implements prometheus.Collector. It omits metrics that can't be read from Redis rather than reporting
// cached values.
func (f *Fleet) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), collectTimeout)
	defer cancel()

	out := sender(ch)
	ping := f.Collector.Ping(ctx)
	out.flag(redisUp, ping.Err == nil)
	isUp := ping.Err == nil
	if isUp {
		out.gauge(redisRoundTrip, ping.Value.Seconds())
	}

	out.flag(readable, isUp && f.collectLocks(ctx, out), "locks")
	out.flag(readable, isUp && f.collectSchedules(ctx, out), "schedules")
	out.flag(readable, isUp && f.collectFlushes(ctx, out), "flushes")
}

func (f *Fleet) collectLocks(ctx context.Context, out sender) (isRead bool) {
	all := f.Collector.Locks(ctx)
	if scan := f.Collector.JobNames(ctx, ""); all.Err != nil || scan.Err != nil { // Locks falls back on an old scan
		return false
	}

	out.gauge(locksHeld, float64(all.Value.Held))
	out.gauge(locksWaiting, float64(all.Value.Waiting))
	if f.Locks == "" {
		return true
	}

	chosen := f.Collector.Match(ctx, f.Locks, maxLocks)
	if chosen.Err != nil {
		return false
	}

	for _, l := range chosen.Value {
		out.gauge(lockHeld, l.Holder.HeldSeconds, l.Name)
		out.gauge(lockHolders, float64(max(1, len(l.Holders))), l.Name)
		out.gauge(lockWaiting, float64(l.Waiting), l.Name)
	}

	return true
}

func (f *Fleet) collectSchedules(ctx context.Context, out sender) (isRead bool) {
	schedules := f.Collector.Schedules(ctx)
	if schedules.Err != nil {
		return false
	}

	for _, s := range schedules.Value {
		out.schedule(s)
	}

	return true
}

func (f *Fleet) collectFlushes(ctx context.Context, out sender) (isRead bool) {
	flushes := f.Collector.Flushes(ctx)
	if flushes.Err != nil {
		return false
	}

	for _, job := range flushes.Value {
		f.collectFlush(out, job)
	}

	return true
}

func (out sender) schedule(s *monitor.Schedule) {
	out.gauge(scheduleProcesses, float64(len(s.Processes)), s.Schedule)
	for i := range s.Jobs {
		j := &s.Jobs[i]
		labels := []string{s.Schedule, j.Name}
		out.flag(jobOK, s.CheckJob(j.Name).OK, labels...)
		out.flag(jobPaused, j.Paused != nil, labels...)
		out.flag(jobRunning, j.Running != nil, labels...)
		if j.Semaphore != "" {
			out.flag(jobWaiting, j.Waiting, labels...)
		}

		out.timestamp(jobNext, j.Next, labels...)
		if run := j.Latest; run != nil {
			out.timestamp(jobLastRun, run.Ended, labels...)
			if run.IsEndKnown() {
				out.gauge(jobLastDuration, max(0, run.Ended.Sub(run.Started).Seconds()), labels...)
			}
		}

		if run := j.Succeeded; run != nil {
			out.timestamp(jobLastSuccess, run.Ended, labels...)
		}
	}
}

func (f *Fleet) collectFlush(out sender, s *monitor.Flush) {
	out.flag(flushOK, s.Health().OK, s.Job)
	if s.IsReplaced() { // export only its health, so that no alert reports a missing worker or a lost job
		return
	}

	out.gauge(flushOldest, s.OldestSeconds, s.Job)
	out.gauge(flushLagLimit, s.LagLimit().Seconds(), s.Job)
	out.gauge(flushDirty, float64(s.Dirty), s.Job)
	out.gauge(flushParked, float64(s.Parked), s.Job)

	standbys, lastPass := 0, time.Time{}
	for i := range s.Processes {
		p := &s.Processes[i]
		if p.Role == monitor.RoleStandby && p.Ready {
			standbys++
		}

		if p.LastPass.After(lastPass) {
			lastPass = p.LastPass
		}
	}

	out.flag(flushPaused, s.IsPaused(), s.Job)
	out.flag(flushEmptied, s.Emptied != nil, s.Job)
	out.flag(flushScanFails, s.StateNamed(monitor.StateScanFailed) != nil, s.Job)
	out.flag(flushRestored, !s.Restored.IsZero(), s.Job)
	for _, b := range s.Backlogs {
		out.gauge(flushBacklog, float64(b.Entries), s.Job, b.Table)
	}

	for _, scan := range s.Scans() {
		out.gauge(flushIgnored, float64(scan.Ignored), s.Job, scan.Table)
		out.flag(flushNothingFits, scan.NothingFits, s.Job, scan.Table)
	}

	if w := s.Worker(); w != nil {
		for _, m := range s.Mappings {
			isMissing := slices.ContainsFunc(w.RowsMissing, func(rows flush.MissingRows) bool { return rows.Mapping == m.Name })
			out.flag(flushRowsMissing, isMissing, s.Job, m.Name)
		}
	}

	out.flag(flushActive, s.Active != nil && !s.Active.Foreign, s.Job)
	out.gauge(flushStandbys, float64(standbys), s.Job)
	out.timestamp(flushLastPass, lastPass, s.Job)
	out <- prometheus.MustNewConstMetric(flushRefused, prometheus.CounterValue, float64(f.count(s)), s.Job)
}

// A counter sums per-worker counts into a total that never decreases as workers come and go.
type counter struct {
	total int
	last  map[string]int // each worker's last count, keyed by ID
}

// count returns the total number of rejected writes that this process has seen the job's workers report.
func (f *Fleet) count(s *monitor.Flush) int {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.refused == nil {
		f.refused = make(map[string]*counter)
	}

	c := f.refused[s.Job]
	if c == nil {
		c = &counter{}
		f.refused[s.Job] = c
	}

	now := make(map[string]int, len(s.Processes))
	for i := range s.Processes {
		p := &s.Processes[i]
		now[p.ID] = p.Refused
		c.total += max(0, p.Refused-c.last[p.ID])
	}

	c.last = now
	return c.total
}
