// Package gocronlock provides distributed locking and leader election for gocron, so that a job
// scheduled on several hosts runs on one of them.
//
//	locker := gocronlock.NewLocker(locks) // locks is a *lockkeeper.Client
//	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
//	if err != nil {
//		return err
//	}
//	_, err = scheduler.NewJob(gocron.CronJob("30 2 * * *", false), gocron.NewTask(report), gocron.WithName("report"))
//
// With a [Locker], each tick (scheduled time) of a job goes to the first process that acquires the
// job's lock. With an [Elector], the leader runs every job while the other processes stand by. If you
// configure both, gocron uses only the Elector.
//
// # Job names
//
// A job must have the same name on every host. Without gocron.WithName, it is named after its function,
// so closures created by the same function literal count as one job.
//
// # Clock skew
//
// gocron releases a job's lock as soon as the job finishes, so a host with a slow clock could repeat a
// short job's tick. To prevent this, a Locker records in Redis which process last ran the job, and
// when. A process skips a tick if another one started the job within the last 90% of the time since its
// own previous tick.
//
// This check needs no configuration and doesn't depend on the clients' wall clocks. It also covers
// interval jobs whose hosts started at different times. As long as one process keeps running, the job
// runs in every interval.
//
// A run started with RunNow looks like a tick to the other processes, so they usually leave the next
// tick to the process that ran it.
//
// # Limitations
//
//   - gocron doesn't stop a job that loses its lock, so it can overlap the next run. Use [Locker.Task]
//     or [Elector.Task] to have its context canceled.
//   - There is no catch-up. A tick is lost if its process crashes mid-run or Redis is unresponsive.
//     With an Elector, ticks are also lost between the leader's crash and the next election, after the
//     TTL.
//   - An Elector isn't told which job is due, so a new leader with a slow clock can repeat the last
//     tick.
//   - A Locker isn't told which tick is due. With gocron.WithLimitConcurrentJobs and LimitModeWait, a
//     busy process asks for the lock late, and repeats ticks that another process has already run. Use
//     LimitModeReschedule, or an Elector.
//   - A job with gocron.WithStartImmediately runs every time a process starts.
//   - Lock errors are reported only to gocron.AfterLockError listeners. Election errors reach no
//     listener; call [Elector.IsLeader] to see them.
//
// Package schedule identifies each tick by its scheduled time, and has none of these limitations.
package gocronlock
