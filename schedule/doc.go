// Package schedule is a distributed cron for Go functions. Every host runs a [Scheduler] with the same jobs,
// and each scheduled time of a job, called a tick, runs on one of them. Hosts can join, leave or crash.
//
//	nightly, err := schedule.New(locks, schedule.Config{Name: "nightly"},
//		schedule.Job{Name: "report", When: schedule.Cron("30 2 * * MON-FRI", berlin), Run: report},
//		schedule.Job{Name: "sync", When: schedule.Every(time.Minute), Leader: true, Run: sync},
//	)
//	if err != nil {
//		return err
//	}
//	return nightly.Run(ctx) // run on every host; blocks until ctx is canceled
//
// To schedule commands without writing Go, use "lockkeeper schedule".
//
// # Guarded jobs
//
// By default, a job is guarded: the first scheduler to claim a tick runs it, and each tick runs at most
// once. Redis records the scheduled time of the last tick that started, so a scheduler whose clock is a few
// seconds slow does not repeat it.
//
// If a scheduler crashes during a run, the work is left unfinished, and another scheduler reports the lost
// run to Job.Ended. Set Config.RunTTL to let runs survive longer Redis outages.
//
// # Leader jobs
//
// With Job.Leader set, an elected leader runs all of the job's ticks. A standby takes over within
// milliseconds if the leader shuts down, or within the client's lock TTL plus one second if it crashes.
//
// Redis records the last tick that finished, and a new leader reruns an unfinished one. Each tick therefore
// runs at least once, unless the next tick is already due and supersedes it. A tick is abandoned after five
// schedulers in a row have crashed while running it.
//
// The work is done twice only if a leader completes it, then crashes or loses the lock before Redis records
// the result. To reject such duplicates, have your data store check the fencing token of Tick.Lease (see
// package sqlfence) and record Tick.Scheduled.
//
// # Overlapping runs
//
// For both kinds of job, a run's context is canceled before another scheduler can start the job. This
// prevents overlapping runs to the extent that a lock with a TTL can.
//
// To limit concurrent runs across different jobs, give them the same [Semaphore].
//
// # One-off jobs
//
// [At] runs a job once, provided that a scheduler loads it before its time. For jobs with arguments that are
// created at run time, use a task queue.
//
// # Stopping runs and reading output
//
// [Scheduler.Stop] stops a run on any host, and [Scheduler.Output] reads what a run writes to Tick.Output.
// You can also do both for Go jobs with "lockkeeper schedule" or the dashboard.
//
// # Missed ticks
//
// A tick is missed if the job is still running or no scheduler is up. Missed ticks are coalesced: depending
// on [CatchUp], the latest one either runs as soon as possible or is skipped. Job.CatchUpWithin limits how
// late it may start. There is no catch-up for a job that is new, was rescheduled, was paused, or was removed
// and brought back. Config.Logger receives one line, with the reason, for each series of skipped ticks.
//
// After an outage, the missed ticks of different jobs start in their scheduled order, on any host. Each waits for
// the earlier runs, for at most 5 minutes per run. Triggers, and jobs that run at least that often, never wait.
//
// # Changing jobs
//
// Schedulers with different jobs can run side by side during a rolling deploy. [Scheduler.Reload] changes
// the jobs of a running scheduler without interrupting its runs.
//
// # Clocks and time zones
//
// Each scheduler uses its own wall clock, so keep the clocks synchronized. A scheduler that is more than 10
// seconds ahead of Redis waits, so that it can't claim future ticks. See [Cron] for local times and daylight
// saving time.
//
// If the clocks jump ahead and are then corrected, the ticks that the jump skipped run at their time. A tick that
// has already run is never repeated.
//
// Hosts with different versions of the time zone database may disagree on when a tick is due. A Cron tick is
// identified by its local time, so it still runs once, at the earliest instant that any host computes.
// JobStatus.Instants reports such disagreements in advance.
//
// # Redis keys
//
// Each job has two small keys in the same hash slot as its lock: a hash and a list of recent runs. They
// expire 90 days after the last scheduler stops. If Redis loses them, the running schedulers restore the
// pause state, the record of which ticks have run, and the last run if it failed. A schedule also has hashes
// for its schedulers, their job names and run output.
//
// See docs/internals/protocol.md for the keys, and docs/operations/redis-acl.md for the required
// ACL permissions.
package schedule
