package doctor

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

type doctorFlags struct {
	ttl      time.Duration
	hasFile  bool // a config file or crontab determines ttl, unless --ttl is set
	schedule bool
	json     bool
	strict   bool
	ignore   []string

	cronFile          string           // see Facts.CronFile
	scheduleFile      *config.Schedule // nil unless the file is a schedule or crontab
	hasPasswordInFlag bool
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
For the list of checks, see docs/operations/redis.md#doctor.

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
		RunE: func(c *cobra.Command, _ []string) error { return run(a, c, &f) },
	}
	cli.AddFileFlag(c, "flush or schedule")
	schedulecmd.AddCrontabFlags(c)
	c.Flags().DurationVar(&f.ttl, "ttl", lockkeeper.DefaultTTL, "lock TTL to check against; with -f, defaults to the TTL in the config file")
	c.Flags().BoolVar(&f.schedule, "schedule", false, "also check the permissions that schedulers need")
	c.Flags().BoolVar(&f.strict, "strict", false, "exit with 1 on warnings too")
	c.Flags().StringSliceVar(&f.ignore, "ignore", nil, "accept the warning with this `code`; can be repeated")
	cli.AddJSONFlag(c, &f.json)
	return c
}

func run(a *cli.App, c *cobra.Command, f *doctorFlags) error {
	ignored, err := parseCodes(f.ignore)
	if err != nil {
		return err
	}

	j, err := loadConfig(a, c, f)
	if err != nil {
		return err
	}

	if f.ttl <= 0 {
		return cli.Usagef("--ttl %s: must be greater than 0", f.ttl)
	}

	s, err := a.Connect()
	if err != nil {
		return err
	}
	defer s.Close()

	conn := &cleanupConn{Conn: s.Conn}
	defer conn.deleteMarkerKeys(c.Context())

	target := Target{
		Prefix: a.Prefix, TTL: f.ttl, Required: requiredPermissions(a, s, j, f.schedule), Flush: j != nil, Locks: a.Locks, TTLGiven: c.Flags().Changed("ttl"),
		HasFile: f.hasFile, Conn: conn,
	}
	if j != nil {
		target.Takes = len(j.NamesWithTake("")) > 0
	}

	facts, err := inspectAll(c.Context(), s, target)
	if err == nil {
		addCommonFacts(c.Context(), a, s, conn, j, f, facts)
	}

	switch {
	case c.Context().Err() != nil:
		return errors.New("interrupted")
	case err != nil:
		return s.Explain(err)
	}

	report := Diagnose(facts...)
	report.isStrict = f.strict
	report.accept(ignored)
	return printReport(a, report, f.json)
}

// addCommonFacts runs the trials and inspects the database and the job. It copies the results to every server's
// facts, so that findings aren't attributed to a single server.
func addCommonFacts(ctx context.Context, a *cli.App, s *cli.Server, conn lockkeeper.Conn, j *flushfile.Definition, f *doctorFlags, facts []*Facts) {
	var trials Trials
	var follow Follow
	var unsupportedStreams Sample
	if first := facts[0]; !first.Info.isSentinel() && first.canDelete() {
		mayHaveReplicas := len(first.Replicas) > 0 || !first.Info.listsReplicas()
		trials = tryLocks(ctx, conn, a.LockConfig(s.Conn, lockkeeper.Config{TTL: f.ttl}), mayHaveReplicas)
		first.HasAllKeys = trials.Lock.succeeded() && !s.IsClusterNode(ctx, a.Prefix)
	}

	if j != nil {
		cfg := j.Flush()
		cfg.Prefix = a.KeyPrefix()
		follow = tryFollow(ctx, conn, cfg, a.Prefix, s.Topology() == cli.Cluster)
		unsupportedStreams = findUnsupportedStreams(ctx, conn, a.Prefix, j.Mappings)
		facts[0].Database = inspectDatabase(ctx, a, j, conn)
	}

	var flushJob *FlushJob
	var schedule *Schedule
	switch {
	case facts[0].Info.isSentinel():
	case j != nil && facts[0].Database.OpenErr == nil:
		flushJob = inspectFlushJob(ctx, a, s, conn, j)
	case f.scheduleFile != nil:
		schedule = inspectSchedule(ctx, a, s, conn, f.scheduleFile)
	}

	for _, server := range facts {
		server.FlushJob = flushJob
		server.Schedule = schedule
		server.HasPasswordInFlag = f.hasPasswordInFlag
		server.Trials, server.Follow, server.CronFile = trials, follow, f.cronFile
		server.UnsupportedStreams = unsupportedStreams
		server.DB = s.Options().DB
		server.CommandBuilder = a.StandaloneCommands()
		if j != nil {
			server.FlushOrigin = j.Origin()
		}
	}
}

// loadConfig reads the file given by -f or --crontab, if any, and sets the flags that it implies. It returns the flush
// job's definition, or nil for a schedule, which has no database to check.
func loadConfig(a *cli.App, c *cobra.Command, f *doctorFlags) (*flushfile.Definition, error) {
	if crontab, err := schedulecmd.LoadCrontab(a, c); crontab != nil || err != nil {
		f.schedule, f.hasFile = true, true
		if err == nil {
			f.cronFile = crontab.Crontab.CronFile
			f.scheduleFile = crontab
		}

		return nil, err
	}

	if !c.Flags().Changed(cli.FileFlag) {
		return nil, nil
	}

	name, data, err := a.ReadFile(c, "flush or schedule")
	if err != nil {
		return nil, err
	}

	var j *flushfile.Definition
	var ttl time.Duration
	if config.IsSchedule(data) {
		s, err := config.ParseSchedule(data, name)
		if err != nil {
			return nil, err
		}

		ttl, f.schedule = s.TTL, true
		f.scheduleFile = s
	} else {
		if j, err = flushfile.Parse(a, name, data); err != nil {
			return nil, err
		}

		if err := j.NeedDatabase(); err != nil {
			return nil, err
		}

		ttl = j.TTL
	}

	if f.hasFile = true; !c.Flags().Changed("ttl") {
		f.ttl = ttl
	}

	return j, nil
}

// requiredPermissions returns the permissions that the Redis user needs.
func requiredPermissions(a *cli.App, s *cli.Server, j *flushfile.Definition, schedule bool) acl.Requirements {
	required := acl.Locks(a.Prefix)
	if s.Options().DB != 0 {
		required.Commands = append(required.Commands, "select")
	}

	if s.Topology() == cli.Cluster {
		required.Commands = append(required.Commands, "cluster|slots", "asking")
	}

	if j != nil {
		required = required.And(acl.Worker(dataKeys(j.Mappings)...)).And(acl.Requirements{Commands: flush.FurtherCommands(j.Mappings)})
		if len(j.NamesWithTake("")) > 0 && s.Topology() == cli.Cluster {
			required = required.And(acl.TakeOnCluster(a.Prefix))
		}

		if slices.ContainsFunc(j.Mappings, func(m flush.Mapping) bool { return m.Changed != "" }) && s.Topology() == cli.Cluster {
			required = required.And(acl.ChangedOnCluster(a.Prefix))
		}
	}

	if schedule {
		required = required.And(acl.Schedule())
	}

	return required
}

// keyPart matches a placeholder such as {id}, or an escaped (doubled) brace, in a mapping's key pattern.
var keyPart = regexp.MustCompile(`\{\{|\}\}|\{[^{}]*\}`)

// dataKeys returns ACL patterns that match the mappings' Redis keys.
func dataKeys(mappings []flush.Mapping) []string {
	patterns := make([]string, len(mappings))
	for i := range mappings {
		patterns[i] = keyPart.ReplaceAllStringFunc(script.EscapeGlob(mappings[i].Keys), func(part string) string {
			if part == "{{" || part == "}}" {
				return part[:1]
			}

			return "*"
		})
	}

	for i := range mappings {
		if set := mappings[i].Changed; set != "" {
			patterns = append(patterns, script.EscapeGlob(set))
		}
	}

	return patterns
}

func printReport(a *cli.App, r *Report, asJSON bool) error {
	screen := a.NewScreen(a.Stdout)
	width, _ := screen.Size()
	err := error(nil)
	if asJSON {
		err = cli.PrintJSON(a.Stdout, r)
	} else {
		err = r.Print(a.Stdout, cli.Layout{Width: width, Height: cli.LayoutOf(a.Stdout).Height}, screen.Color)
	}

	if err == nil && r.fails() {
		err = cli.Exit(cli.ExitFailed, nil)
	}

	return err
}

// inspectDatabase collects the facts about a flush job's database.
func inspectDatabase(ctx context.Context, a *cli.App, j *flushfile.Definition, conn lockkeeper.Conn) *Database {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	d := &Database{Name: j.Target.String(), Migrate: j.Command("migrate"), TablesCommand: j.TablesCommand(), Load: j.Command("load --dry-run"), Network: j.Target.NetworkFileSystem()}
	if j.OnlyTakes() {
		d.AcceptEmpty = j.Command("resume --accept-empty")
	}

	sink, err := j.Open(ctx, flushfile.ToCheck)
	if err != nil {
		d.OpenErr = err
		return d
	}
	defer sink.Close()

	d.Version, d.User, d.Settings = j.Target.Version(ctx, sink.DB), j.Target.User(), j.Target.ReadSettings(ctx, sink.DB)
	d.FenceErr = sink.SQL.Check(ctx)
	if d.FenceErr == nil {
		d.TablesErr = sink.CheckMappings(ctx)
	}

	if engine, err := newEngine(a, conn, sink, j); err == nil {
		inspectHalts(ctx, engine, j, d)
	}

	if strings.HasPrefix(d.Version, "MySQL") {
		d.UnlockableTables = findUnlockableTables(ctx, sink.DB, j.Mappings)
	}

	return d
}

// inspectHalts records what would keep a worker from writing to the database. It ignores errors, because checkPermissions
// and checkTables report their causes.
func inspectHalts(ctx context.Context, engine *flush.Engine, j *flushfile.Definition, d *Database) {
	if err := engine.PreviewDatabase(ctx, nil); errors.Is(err, flush.ErrOtherDatabase) {
		d.Refusal = err
	}

	if d.FenceErr != nil {
		return
	}

	d.DataLost, _ = engine.IsEmptied(ctx, nil)
	if status, err := engine.Status(ctx); err == nil && !status.Restored.IsZero() {
		d.AcceptRestored = j.Command("resume --accept-restored")
	}
}
