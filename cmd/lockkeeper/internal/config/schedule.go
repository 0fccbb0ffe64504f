package config

import (
	"context"
	"net/url"
	"os/user"
	"strings"
	"time"
	_ "time/tzdata" // a container may have no time zones

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// Defaults and limits of the file of a schedule.
const (
	DefaultHistory = schedule.DefaultRuns
	DefaultGrace   = 10 * time.Second

	DefaultRunTTL = 30 * time.Second // of the lock of a command, also under lockkeeper run

	DefaultRetryPause = time.Minute
	maxRetries        = 100

	MinCommandTTL = time.Second            // it takes time to end a command
	leastTime     = 100 * time.Millisecond // of what is counted for a run
)

// A Schedule is the content of a schedule's file.
type Schedule struct {
	File    string // its name
	Name    string
	TTL     time.Duration
	RunTTL  time.Duration // of guarded runs, see schedule.Config; 0 if the file sets a TTL
	History int           // runs that are kept of each job
	Jobs    []Command

	Crontab *Crontab // the settings with which a crontab was read; nil for YAML
	Notes   []string // surprising settings that are not mistakes
}

// A Command is a job that is a command. Its Run is not set.
type Command struct {
	schedule.Job
	Args     []string // the program first
	Env      []string // NAME=VALUE, besides what the process has
	Dir      string   // "" is that of the process
	Grace    time.Duration
	Location *time.Location // in which its times are shown

	OnFailure []string // the command that runs when a run has failed; nil is none
	Ping      *url.URL // of the service that gets the outcomes of runs; nil is none. It is a secret

	DropsOutput bool // keep_output: false; nothing that it prints goes to Redis

	Line  *CronLine // nil unless it is a line of a crontab, which runs in the home of its user
	User  string    // the user that runs it; "" is the user of this process
	Stdin string

	// Account is the User on this machine, if that is not the one of this process. No file has it.
	Account *user.User
}

// ParseSchedule reads the text of a schedule's file, and touches nothing else. The error is
// an *Errors.
func ParseSchedule(text []byte, filename string) (*Schedule, error) {
	r := &reader{file: filename}
	if isFlush(text) {
		r.fail(nil, "this is a flush config file, not a schedule file; see lockkeeper flush --help")
		return nil, r.err()
	}

	s := &Schedule{File: filename, TTL: lockkeeper.DefaultTTL, RunTTL: DefaultRunTTL, History: DefaultHistory}
	if root := r.parse(text); root != nil {
		r.schedule(s, root)
	}

	if err := r.err(); err != nil {
		return nil, err
	}

	// The reader should have found every mistake before this check.
	if err := trySchedule(s.Name, s.Work(nil)...); err != nil {
		r.fail(nil, "%s", err)
		return nil, r.err()
	}

	return s, nil
}

// Work returns the jobs. run runs their commands; it may be nil if none will run.
func (s *Schedule) Work(run func(context.Context, *Command, schedule.Tick) error) (jobs []schedule.Job) {
	for i := range s.Jobs {
		job := s.Jobs[i].Job
		job.Run = func(ctx context.Context, t schedule.Tick) error { return run(ctx, &s.Jobs[i], t) }
		jobs = append(jobs, job)
	}

	return jobs
}

// schedule reads the outermost level.
func (r *reader) schedule(s *Schedule, root *node) {
	o := r.object(root, "the file", "schedule", "timezone", "ttl", "history", "keep_output", "jobs")
	defaults := Command{Grace: DefaultGrace}
	r.sharedSettings(&defaults, o) // before the jobs, which need them
	for name, e := range o {
		switch name {
		case "schedule":
			if s.Name, _ = r.text(e); s.Name != "" {
				if err := trySchedule(s.Name); err != nil {
					r.fail(e.value, "%s", strings.TrimPrefix(err.Error(), "schedule: "))
				}
			}
		case "ttl":
			s.TTL, s.RunTTL = r.duration(e, MinCommandTTL), 0
		case "history":
			s.History = r.integer(e, 1, schedule.MaxRuns)
		case "jobs":
			r.jobs(s, e, &defaults)
		}
	}

	r.need(root, o, "%q is missing", "schedule", "jobs")
}

// sharedSettings reads the settings that the file can have for all jobs, and a job for itself.
func (r *reader) sharedSettings(c *Command, o map[string]entry) {
	if e, ok := o["timezone"]; ok {
		c.Location = r.location(e)
	}

	if e, ok := o["keep_output"]; ok {
		c.DropsOutput = !r.boolean(e)
	}
}

func (r *reader) jobs(s *Schedule, e entry, defaults *Command) {
	lines := make(map[string]int)
	for _, n := range r.list(e, "name") {
		c, name := r.job(n, defaults)
		if line, taken := lines[c.Name]; taken && c.Name != "" {
			r.fail(name, "duplicate job name %s, first used on line %d", c.Name, line)
			continue
		}

		lines[c.Name], _ = position(n)
		s.Jobs = append(s.Jobs, c)
	}
}

// job reads one job, and returns it with the place of its name.
func (r *reader) job(n *node, defaults *Command) (c Command, name *node) {
	o := r.object(n, "a job", "name", "former_name", "cron", "every", "timezone", "run", "shell", "leader", "catch_up",
		"timeout", "grace", "min_hold", "max_hold", "jitter", "env", "dir", "retries", "retry_pause", "on_failure", "ping", "keep_output")
	c = *defaults
	r.sharedSettings(&c, o)
	for key, e := range o {
		switch key {
		case "name":
			if c.Name, _ = r.text(e); c.Name != "" {
				r.tryJob(e, schedule.Job{Name: c.Name})
			}
		case "leader":
			c.Leader = r.boolean(e)
		case "catch_up":
			r.catchUp(&c, e)
		case "timeout":
			c.Timeout = r.duration(e, leastTime)
		case "grace":
			c.Grace = r.duration(e, 0)
		case "min_hold":
			c.MinHold = r.duration(e, leastTime)
		case "max_hold":
			c.MaxHold = r.duration(e, leastTime)
		case "jitter":
			c.Jitter = r.duration(e, leastTime)
		case "retries":
			c.Retries = r.integer(e, 0, maxRetries)
		case "retry_pause":
			c.RetryPause = r.duration(e, 0)
		case "on_failure":
			c.OnFailure = r.command(e)
		case "ping":
			c.Ping = r.pingURL(e)
		case "env":
			c.Env = r.env(e)
		case "dir":
			c.Dir, _ = r.text(e)
		}
	}

	if e, ok := o["former_name"]; ok {
		c.FormerName, _ = r.text(e)
		r.tryJob(e, schedule.Job{Name: c.Name, FormerName: c.FormerName})
	}

	r.when(&c, n, o)
	r.what(&c, n, o)
	r.limits(&c, o)
	c.Detail = c.detail()
	r.need(n, o, "the job is missing %q", "name")
	return c, o["name"].value
}

// catchUp reads the policy for missed ticks, which is a keyword or a deadline.
func (r *reader) catchUp(c *Command, e entry) {
	const hint = "use one, none or a deadline such as 2h"
	n := e.value
	_, durationErr := time.ParseDuration(n.Value)
	isDaysOrWeeks := strings.HasSuffix(timeLike(n.Value), "h") // r.duration suggests the equivalent in hours
	switch {
	case formOf(n) == isNumber:
		r.fail(n, "%s: a deadline needs a unit; %s", e.name, hint)
	case formOf(n) != isText:
		r.fail(n, "%s: can't be %s; %s", e.name, formOf(n), hint)
	case n.Value == "one":
	case n.Value == "none":
		c.CatchUp = schedule.CatchUpNone
	case durationErr == nil, isDaysOrWeeks:
		c.CatchUpWithin = r.duration(e, time.Second)
	default:
		r.fail(n, "%s: unknown value %q; %s", e.name, n.Value, hint)
	}
}
