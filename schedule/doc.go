// Package schedule runs jobs at their times on several machines as if they were one: one process
// runs each tick of a job, and machines may come, go and die.
//
//	nightly, err := schedule.New(locks, schedule.Config{Name: "nightly"},
//		schedule.Job{Name: "report", When: schedule.Cron("30 2 * * MON-FRI", berlin), Run: report},
//		schedule.Job{Name: "sync", When: schedule.Every(time.Minute), Leader: true, Run: sync},
//	)
//	if err != nil {
//		return err
//	}
//	return nightly.Run(ctx) // on as many machines as you like; until ctx ends
//
// For jobs that are commands there is lockkeeper schedule, which needs no Go.
//
// # Two kinds of jobs
//
// A job is guarded unless it sets Leader: the first process at a tick runs it. The server remembers the
// last tick that began, by its scheduled time, so a process whose clock is seconds late does not run it
// again. A tick runs at most once, whatever happens. If its process dies during the run, the work is not
// done, and another process tells Job.Ended. Config.RunTTL lets a run survive a longer outage of Redis.
//
// With Job.Leader one process is elected and runs all ticks. When it stops, a standby takes over within
// milliseconds; when it dies, within the TTL of the client's locks and a second. The server remembers the
// last finished tick. A tick that was begun but not finished begins again, so each tick runs at least
// once, unless the next tick has come by then and replaces it. A tick runs twice only if its process did
// the work, and then died or lost the lock before the server heard of it. A store that must not see the
// work twice can check the fence of Tick.Lease, see package sqlfence, and remember Tick.Scheduled. A tick
// on which five processes in a row have died is given up.
//
// Neither kind ever runs twice at a time, as far as a lock with a TTL can promise it: the
// context of a run ends before another process can begin one.
//
// # Operators
//
// [Scheduler.Stop] ends a run on whichever process has it, and [Scheduler.Output] reads what a run writes to
// Tick.Output. The command lockkeeper schedule and the web page do both for Go jobs too.
//
// # Ticks that are missed
//
// Ticks that come while a job runs, or while no process lives, become one: the latest runs as soon as
// possible, or is dropped, see CatchUp. A new job has nothing to catch up, nor does a job whose times
// have changed, that was paused, or that the running schedulers didn't have.
//
// # Changing jobs
//
// Schedulers with different jobs can run side by side during a rolling deploy. [Scheduler.Reload] changes the jobs of a
// running scheduler without interrupting its runs.
//
// # Clocks
//
// Each process uses its own wall clock, so set the clocks. A process whose clock is more than 10 s ahead
// of the server's waits, so it can't use up future ticks. For local times and clock changes see Cron.
//
// Machines may have different versions of the time zone database. A tick of Cron is known by its local
// time, so it runs once, at the earliest instant that any machine has for it. JobStatus.Instants lists
// such ticks beforehand.
//
// # Redis
//
// Redis keeps two small keys for a job beside its lock, in the same cluster slot: a hash, and a list of its
// last runs. They expire 90 days after the last process. If Redis loses them, live processes restore which
// ticks have run, and pauses. A schedule also has hashes for its processes, their job names, and the output of its runs.
// docs/internals/protocol.md describes the keys, and docs/operations/redis.md#rights the rights needed.
package schedule
