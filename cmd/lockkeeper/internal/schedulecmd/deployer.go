package schedulecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// syncEvery is how often a scheduler compares the names of a crontab's jobs with the records in Redis.
const syncEvery = 5 * time.Second

// A deployer runs a scheduler and keeps its jobs up to date. They change when the file is reloaded, and when other
// schedulers have registered different names for identical crontab entries.
type deployer struct {
	*jobRunner
	locks       *lockkeeper.Client
	watcher     *watcher // nil without --reload
	keepsOutput bool

	file      scheduleFile // the last valid version
	isPending bool         // the scheduler doesn't have that version yet
	rejection error        // why a later version has failed to load, if one has
	names     *registry    // nil unless the file is a crontab

	scheduler      *schedule.Scheduler // nil until the jobs have names
	unwantedOutput []string            // jobs with keep_output: false, whose earlier output may still be in Redis
}

// accept makes a version of the file the one to deploy.
func (d *deployer) accept(t scheduleFile) {
	for i := range t.Jobs {
		t.Jobs[i].DropsOutput = t.Jobs[i].DropsOutput || !d.keepsOutput
		for _, finding := range findPathSurprises(&t.Jobs[i]) {
			d.Log.Info(finding.String(), "schedule", d.schedule, "job", t.Jobs[i].Name)
		}
	}

	d.checkOnFailure(t)
	for _, note := range t.Notes {
		d.Log.Warn(note)
	}

	d.file = t
	d.isPending = true
	if t.Crontab != nil {
		d.names = &registry{locks: d.locks, file: t}
		d.hold.allowOnly(t)
	}

	d.publishReload(nil)
}

// run runs the jobs until ctx is canceled or the scheduler fails.
func (d *deployer) run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	start := sync.OnceFunc(func() {
		running.Go(func() { fail(d.scheduler.Run(ctx)) })
	})
	for failures := 0; ctx.Err() == nil; {
		err := d.sync(ctx)
		pause := syncEvery
		switch {
		case err == nil:
			failures = 0
			start()
			d.deleteUnwantedOutput(ctx)
		case isPermanent(err) && d.scheduler == nil:
			return err
		case isPermanent(err) && d.isPending:
			d.hold.release()
			d.reportFailedReload(err)
		default: // the connection logs outages
			d.Log.Debug("waiting for Redis to register job names", "schedule", d.schedule, "error", err)
			pause = min(pause, backoff.Delay(failures))
			failures++
		}

		d.watch(ctx, pause)
	}

	return context.Cause(ctx)
}

var errInvalidJobs = errors.New("invalid jobs")

// isPermanent reports whether an error of sync needs an operator.
func isPermanent(err error) bool {
	if reply, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return !reply.Transient()
	}

	return errors.Is(err, errInvalidJobs) || errors.As(err, new(*config.Errors))
}

// sync registers the names of a crontab's jobs, and deploys the jobs if they or their names have changed.
func (d *deployer) sync(ctx context.Context) error {
	if err := d.checkNewSchedule(ctx); err != nil {
		return err
	}

	named := d.file
	isRenamed := false
	if d.names != nil {
		var err error
		if named, isRenamed, err = d.names.register(ctx); err != nil {
			return err
		}
	}

	if !d.isPending && !isRenamed {
		return nil
	}

	isStartup := d.scheduler == nil
	if err := d.deploy(named); err != nil {
		return fmt.Errorf("%w: %w", errInvalidJobs, err)
	}

	if !d.isPending {
		d.Log.Warn("renamed the jobs of duplicate crontab lines to match other schedulers", "schedule", d.schedule)
	} else if !isStartup {
		d.Log.Info("reloaded", "schedule", d.schedule, "jobs", len(named.Jobs))
	}

	d.isPending = false
	d.hold.release()
	d.publishReload(d.rejection)
	return nil
}

// checkNewSchedule refuses to create a schedule in the wrong time zone. One that Redis already has keeps its times,
// because refusing it would stop its jobs.
func (d *deployer) checkNewSchedule(ctx context.Context) error {
	if d.file.ZoneError == nil || d.scheduler != nil {
		return nil
	}

	isKnown, err := d.names.isKnown(ctx)
	if err != nil || isKnown {
		return err
	}

	return d.file.Check()
}

// deploy gives the jobs to the scheduler, which it creates the first time.
func (d *deployer) deploy(t scheduleFile) (err error) {
	if d.scheduler == nil {
		d.scheduler, err = newScheduler(d.App, d.locks, t, d.jobRunner)
	} else {
		err = d.scheduler.Reload(d.jobs(t)...)
	}

	if err != nil {
		return err
	}

	for _, finding := range t.findValuesInNames() {
		d.Log.Warn(finding.String())
	}

	d.metrics.SetJobs(t.jobNames(), t.leaderLocks())
	d.unwantedOutput = nil
	for i := range t.Jobs {
		if t.Jobs[i].DropsOutput {
			d.unwantedOutput = append(d.unwantedOutput, t.Jobs[i].Name)
		}
	}

	return nil
}

func (d *deployer) deleteUnwantedOutput(ctx context.Context) {
	for len(d.unwantedOutput) > 0 {
		if err := d.scheduler.DeleteOutput(ctx, d.unwantedOutput[0]); err != nil {
			return // the next call continues here
		}

		d.unwantedOutput = d.unwantedOutput[1:]
	}
}

// watch sleeps for the given time, but returns early after it has tried to reload the file.
func (d *deployer) watch(ctx context.Context, pause time.Duration) {
	var polls <-chan time.Time
	var hangups <-chan os.Signal
	if d.watcher != nil {
		polls = d.watcher.ticker.C
		hangups = d.watcher.hangups
	}

	timeout := time.After(pause)
	for isReady := false; !isReady; {
		select {
		case <-ctx.Done():
			return
		case <-timeout:
			return
		case <-polls:
			isReady = d.watcher.poll(time.Now())
		case <-hangups:
			d.watcher.poll(time.Now())
			isReady = true
		}
	}

	d.rejection = d.reload()
	if d.rejection != nil {
		d.reportFailedReload(d.rejection)
	}
}

func (d *deployer) reload() error {
	t, err := d.watcher.load()
	if err != nil {
		return err
	}

	if changed := restartSettings(d.file, t); len(changed) > 0 {
		return fmt.Errorf("%s: changing %s requires a restart; restart the scheduler or revert the change", t.File, strings.Join(changed, " and "))
	}

	d.accept(t)
	return nil
}

func (d *deployer) reportFailedReload(err error) {
	d.publishReload(err)
	d.Log.Error("reload failed; the old jobs keep running", "schedule", d.schedule, "error", err)
}

// publishReload shows the result of the last reload in the metrics and the status.
func (d *deployer) publishReload(err error) {
	if d.watcher == nil {
		return
	}

	d.metrics.SetReloadOK(err == nil)
	// The messages of an invalid file quote it, and it may contain secrets.
	if invalid, ok := errors.AsType[*config.Errors](err); ok && len(invalid.List) > 0 {
		err = fmt.Errorf("%s has an error on line %d", invalid.File, invalid.List[0].Line)
	}

	if d.scheduler != nil {
		d.scheduler.SetReloadError(err)
	}
}

// restartSettings returns the settings that differ between two versions of a file, and that a reload can't apply.
func restartSettings(before, after scheduleFile) (names []string) {
	if before.Name != after.Name {
		names = append(names, "'schedule'")
	}

	if before.TTL != after.TTL || before.RunTTL != after.RunTTL {
		names = append(names, "'ttl'")
	}

	if before.History != after.History {
		names = append(names, "'history'")
	}

	return names
}
