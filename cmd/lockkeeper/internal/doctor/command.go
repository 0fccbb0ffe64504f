package doctor

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
)

// doctorFlags holds the command line.
type doctorFlags struct {
	ttl      time.Duration
	schedule bool
	json     bool
	strict   bool
	verbose  bool
	ignore   []string

	hasPasswordInFlag bool // see Facts.HasPasswordInFlag
}

// Command returns the doctor command.
func Command(a *cli.App) *cobra.Command {
	var f doctorFlags
	c := &cobra.Command{
		Use:   "doctor [-f FILE]",
		Short: "Diagnose problems with your Redis setup and suggest fixes",
		Long: `Check a Redis server's settings, permissions, replicas, clocks, latency and keys for problems
that put locks or pending changes at risk. Findings are sorted by severity, and come with an
explanation and a suggested fix.

Pass a config file or crontab to also check the job: its permissions, settings, status and
standbys. For a flush job, doctor compares the mappings with the tables and a sample of the data.

The checks take a few seconds. Doctor acquires, renews and releases a randomly named lock, tests
failover flags before recommending them, and deletes its test keys. It also reports what it was
not allowed to check, such as the settings of a managed service.
For the list of checks, see docs/reference/doctor.md.

Exits with 0 if there are no serious problems, 1 if there are, and 69 if Redis is unreachable.
With --strict, warnings also exit with 1, unless you accept them with --ignore. Notes never do.
Failed runs, parked entries and lag are notes, because a deploy may fix them; alert on them with
lockkeeper status --check. For the warning codes, see docs/reference/doctor.md.`,
		Example: `  lockkeeper doctor
  lockkeeper doctor --redis rediss://redis.example.com:6380 --ttl 3s
  lockkeeper doctor -f players.yaml            # a flush job
  lockkeeper doctor -f nightly.yaml            # a schedule
  lockkeeper doctor -f players.yaml --strict   # in a deploy pipeline
  lockkeeper doctor --strict --ignore min_replicas --ignore slow_failover
  lockkeeper doctor --crontab /etc/lockkeeper/reports.crontab
  lockkeeper doctor --json | jq '.findings[] | select(.level == "serious")'`,
		Args: func(c *cobra.Command, args []string) error {
			f.hasPasswordInFlag = a.HasPasswordInFlag()
			return cli.NoArgs(c, args)
		},
		RunE: func(c *cobra.Command, _ []string) error { return run(a, c, f) },
	}
	cli.AddFileFlag(c, "flush or schedule")
	schedulecmd.AddCrontabFlags(c)
	c.Flags().DurationVar(&f.ttl, "ttl", lockkeeper.DefaultTTL,
		"lock TTL to check against; with -f, defaults to the TTL in the config file")
	c.Flags().BoolVar(&f.schedule, "schedule", false, "also check the permissions that schedulers need")
	c.Flags().BoolVar(&f.strict, "strict", false, "exit with 1 on warnings too")
	c.Flags().StringSliceVar(&f.ignore, "ignore", nil, "accept the warning with this `code`; can be repeated")
	c.Flags().BoolVar(&f.verbose, "verbose", false, "on a terminal, explain every note and list the passed checks")
	cli.AddJSONFlag(c, &f.json)
	return c
}

func run(a *cli.App, c *cobra.Command, flags doctorFlags) error {
	ignored, err := parseCodes(flags.ignore)
	if err != nil {
		return err
	}

	w, err := loadWorkload(a, c, flags)
	if err != nil {
		return err
	}

	if w.ttl <= 0 {
		return cli.Usagef("--ttl %s: must be greater than 0", w.ttl)
	}

	server, err := a.Connect()
	if err != nil {
		return err
	}
	defer server.Close()

	ctx := c.Context()
	conn := &cleanupConn{Conn: server.Conn}
	defer conn.deleteMarkerKeys(ctx)

	in := &inspector{app: a, server: server, conn: conn, workload: w, hasPasswordInFlag: flags.hasPasswordInFlag}
	facts, err := in.collectFacts(ctx)
	switch {
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case err != nil:
		return server.Explain(err)
	}

	report := Diagnose(facts...)
	report.isStrict = flags.strict
	report.isVerbose = flags.verbose
	report.accept(ignored)
	if err := printReport(a, report, flags.json); err != nil {
		return err
	}

	if report.fails() {
		return cli.Exit(cli.ExitFailed, nil)
	}

	return nil
}

func printReport(a *cli.App, r *Report, asJSON bool) error {
	if asJSON {
		return cli.PrintJSON(a.Stdout, r)
	}

	screen := a.NewScreen(a.Stdout)
	width, _ := screen.Size()
	return r.Print(a.Stdout, cli.Layout{Width: width, Height: cli.LayoutOf(a.Stdout).Height}, screen.Color)
}

// An inspector collects the facts for one run of the command.
type inspector struct {
	app      *cli.App
	server   *cli.Server
	conn     lockkeeper.Conn // server.Conn, wrapped in a cleanupConn
	workload workload

	hasPasswordInFlag bool
}

// collectFacts returns the facts of every primary.
func (in *inspector) collectFacts(ctx context.Context) ([]*Facts, error) {
	w := in.workload
	all, err := inspectAll(ctx, in.server, Target{
		Conn:     in.conn,
		Prefix:   in.app.Prefix,
		Locks:    in.app.Locks,
		TTL:      w.ttl,
		TTLGiven: w.isTTLGiven,
		HasFile:  w.hasFile(),
		Flush:    w.flushJob != nil,
		Takes:    w.takes(),
		Required: w.requiredPermissions(in.app.Prefix, in.server),
	})
	if err != nil {
		return nil, err
	}

	first := all[0]
	if !first.Info.isSentinel() && first.canDelete() {
		in.addTrials(ctx, first)
	}

	switch {
	case w.flushJob != nil:
		in.addFlushFacts(ctx, first)
	case w.schedule != nil && !first.Info.isSentinel():
		first.Schedule = in.inspectSchedule(ctx)
	}

	for _, f := range all {
		in.addCommonFacts(f, first)
	}

	return all, nil
}

// addTrials tests real locks.
func (in *inspector) addTrials(ctx context.Context, f *Facts) {
	cfg := in.app.LockConfig(in.server.Conn, lockkeeper.Config{TTL: in.workload.ttl})
	f.Trials = tryLocks(ctx, in.conn, cfg, !f.hasNoReplica())
	f.HasAllKeys = f.Trials.Lock.succeeded() && !in.server.IsClusterNode(ctx, in.app.Prefix)
}

// addFlushFacts tests change capture, and inspects the flush job and its database.
func (in *inspector) addFlushFacts(ctx context.Context, f *Facts) {
	job := in.workload.flushJob
	cfg := job.Flush()
	cfg.Prefix = in.app.KeyPrefix()

	f.FlushOrigin = job.Origin()
	f.Follow = tryFollow(ctx, in.conn, cfg, in.app.Prefix, in.server.Topology() == cli.Cluster)
	f.UnsupportedStreams = findUnsupportedStreams(ctx, in.conn, in.app.Prefix, job.Mappings)
	f.Database = in.inspectDatabase(ctx)
	if !f.Info.isSentinel() && f.Database.OpenErr == nil {
		f.FlushJob = in.inspectFlushJob(ctx)
	}
}

// addCommonFacts adds what is the same for all servers, so that a finding about it isn't attributed to one of them.
// first holds the results of the inspections that run only once.
func (in *inspector) addCommonFacts(f, first *Facts) {
	f.DB = in.server.Options().DB
	f.CommandBuilder = in.app.StandaloneCommands()
	f.HasPasswordInFlag = in.hasPasswordInFlag
	f.CronFile = in.workload.cronFile()

	f.Trials = first.Trials
	f.Follow = first.Follow
	f.UnsupportedStreams = first.UnsupportedStreams
	f.FlushOrigin = first.FlushOrigin
	f.FlushJob = first.FlushJob
	f.Schedule = first.Schedule
}
