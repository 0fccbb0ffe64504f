package doctor

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// jobTimeout limits the inspection of a job if a server stops responding. Searches have shorter limits of their own.
const jobTimeout = 15 * time.Second

// A FlushJob holds what flush check, plan and status know about the job in the config file.
type FlushJob struct {
	Name        string
	Mappings    map[string]flush.Mapping // by name
	Findings    []flush.Finding
	FindingsErr error
	Databases   string         // see cli.Server.DescribeDatabases
	Status      *monitor.Flush // nil if StatusErr is set
	StatusErr   error
}

// A Schedule holds what schedule check and ls know about the config file or crontab.
type Schedule struct {
	File      *config.Schedule
	Findings  []schedulecmd.Finding
	Status    *monitor.Schedule // nil if StatusErr is set, or the file has no jobs
	StatusErr error
}

func (in *inspector) inspectFlushJob(ctx context.Context) *FlushJob {
	j := in.workload.flushJob
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()

	sink, err := j.Open(ctx, flushfile.ToRead)
	if err != nil {
		return &FlushJob{Name: j.Job, FindingsErr: err, StatusErr: err}
	}
	defer sink.Close()

	engine, err := in.newEngine(sink)
	if err != nil {
		return &FlushJob{Name: j.Job, FindingsErr: err, StatusErr: err}
	}

	job := &FlushJob{
		Name:      j.Job,
		Mappings:  make(map[string]flush.Mapping),
		Databases: in.server.DescribeDatabases(ctx),
	}
	for i, name := range flush.Names(j.Mappings) {
		job.Mappings[name] = j.Mappings[i]
	}

	job.StatusErr = in.withObserver(ctx, j.TTL, func(locks *lockkeeper.Client) error {
		lock, err := locks.Inspect(ctx, flush.LockName(j.Job))
		if err != nil {
			return err
		}

		status, err := engine.Status(ctx)
		if err != nil {
			return err
		}

		job.Status = monitor.NewFlush(j.Origin(), j.Job, status, lock, time.Now())
		return nil
	})
	job.Findings, job.FindingsErr = engine.Diagnose(ctx)
	return job
}

func (in *inspector) inspectSchedule(ctx context.Context) *Schedule {
	file := in.workload.schedule
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()

	schedule := &Schedule{File: file, Findings: schedulecmd.Diagnose(file, in.app.Clock())}
	if len(file.Jobs) == 0 {
		return schedule
	}

	schedule.StatusErr = in.withObserver(ctx, file.TTL, func(locks *lockkeeper.Client) error {
		console := &cli.Console{App: in.app, Server: in.server, Locks: locks}
		status, findings, err := schedulecmd.Status(ctx, console, file)
		schedule.Status = status
		schedule.Findings = append(schedule.Findings, findings...)
		return err
	})
	return schedule
}

// newEngine returns an engine for the flush job that doesn't log.
func (in *inspector) newEngine(sink *flushfile.Sink) (*flush.Engine, error) {
	cfg := in.workload.flushJob.EngineConfig(in.app)
	cfg.Logger = slog.New(slog.DiscardHandler)
	return flush.New(in.conn, sink, cfg)
}

// withObserver calls read with a client that ignores the failover flags, which may be invalid and have their own check.
func (in *inspector) withObserver(ctx context.Context, ttl time.Duration, read func(*lockkeeper.Client) error) error {
	cfg := lockkeeper.Config{Prefix: in.app.KeyPrefix(), TTL: ttl, Logger: slog.New(slog.DiscardHandler)}
	locks, err := lockkeeper.New(in.conn, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close(ctx) }() // the client holds no lock

	return read(locks)
}
