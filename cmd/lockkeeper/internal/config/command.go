package config

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// jobTimes reads a job's cron or every setting.
func (r *reader) jobTimes(c *Command, n *node, o map[string]entry) {
	e, isCron, ok := r.either(n, o, "cron", "every")
	if !ok {
		return
	}

	if !isCron {
		if d := r.duration(e, schedulerules.MinEvery); d > 0 {
			c.When = schedule.Every(d)
		}

		return
	}

	text, ok := r.text(e)
	if !ok {
		return
	}

	if c.Location == nil {
		r.fail(e.value, "cron: no time zone is set; add a line such as \"timezone: Europe/Berlin\" or \"timezone: UTC\"")
		return
	}

	c.When = schedule.Cron(text, c.Location)
	r.tryJob(e, schedule.Job{When: c.When})
}

// location reads a time zone. On error it returns UTC, so that validation can continue.
func (r *reader) location(e entry) *time.Location {
	text, ok := r.text(e)
	if !ok {
		return time.UTC
	}

	loc, err := time.LoadLocation(text)
	if err != nil || loc == time.Local {
		r.fail(e.value, "timezone: unknown time zone %q; use a name such as Europe/Berlin, America/New_York or UTC", text)
		return time.UTC
	}

	return loc
}

// jobCommand reads a job's run or shell setting.
func (r *reader) jobCommand(c *Command, n *node, o map[string]entry) {
	e, isRun, ok := r.either(n, o, "run", "shell")
	if !ok {
		return
	}

	if !isRun {
		text, ok := r.literal(e)
		if ok && strings.TrimSpace(text) == "" {
			r.fail(e.value, "shell: must not be empty")
		}

		c.Args = []string{"sh", "-c", text}
		return
	}

	if formOf(e.value) == isText {
		r.fail(e.value, "run: expected a list such as [/usr/bin/report, --all], got a string; for a shell command, replace \"run\" with \"shell\"")
		return
	}

	c.Args = r.command(e)
}

// command reads a program and its arguments.
func (r *reader) command(e entry) []string {
	args := r.literals(e, "[/usr/bin/report, --all]", false)
	if len(args) > 0 && args[0] == "" {
		r.fail(e.value, "%s: the program name is empty", e.name)
	}

	return args
}

// pingURL reads the URL of a monitoring service. The URL is a secret, so errors never include it.
func (r *reader) pingURL(e entry) *url.URL {
	text, ok := r.text(e)
	if !ok {
		return nil
	}

	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		r.fail(e.value, "ping: expected an http:// or https:// URL, such as https://hc-ping.com/UUID")
		return nil
	}

	return u
}

// either returns whichever of two mutually exclusive settings is present. It records an error unless exactly one is.
func (r *reader) either(n *node, o map[string]entry, first, second string) (e entry, isFirst, ok bool) {
	a, hasFirst := o[first]
	b, hasSecond := o[second]
	switch {
	case hasFirst && hasSecond:
		r.fail(b.key, "set either %s or %s, not both", first, second)
		return a, true, true
	case hasFirst:
		return a, true, true
	case hasSecond:
		return b, false, true
	}

	if formOf(n) == isObject {
		r.fail(n, "the job needs either %q or %q", first, second)
	}

	return e, false, false
}

const (
	// killTimeout is how long a killed command may keep holding its job. A process that is blocked on a failed disk
	// doesn't exit, and another host should be able to take over.
	killTimeout = 30 * time.Second

	// holdMargin is the minimum time between the end of a command's grace period and max_hold.
	holdMargin = time.Second
)

// limits validates the retry and time limits and fills in their defaults, so that a command gets its full grace period
// before the job can run on another host.
func (r *reader) limits(c *Command, o map[string]entry) {
	_, hasRetries := o["retries"]
	pause, hasPause := o["retry_pause"]
	switch {
	case hasPause && !hasRetries:
		r.fail(pause.key, "retry_pause requires retries; add a line such as \"retries: 3\"")
	case c.Retries > 0 && !hasPause:
		c.RetryPause = DefaultRetryPause
	}

	switch {
	case c.MaxHold == 0 && c.Timeout > 0:
		c.MaxHold = c.Timeout + c.Grace + killTimeout
	case c.MaxHold == 0: // the command has no limit
	case c.MaxHold < c.Timeout+c.Grace+holdMargin:
		r.fail(o["max_hold"].value, "max_hold: must be at least %s (timeout + grace + 1s)", c.Timeout+c.Grace+holdMargin)
	case c.Timeout == 0:
		c.Timeout = c.MaxHold - c.Grace - holdMargin
	}
}

// env reads environment variables in file order.
func (r *reader) env(e entry) (env []string) {
	for _, v := range r.entries(e.value, "env") {
		// Don't quote the name: YAML reads all of {NAME=password} as one, and also the end of {NAME: pass,word}.
		if v.name == "" || strings.ContainsAny(v.name, "=\x00") || formOf(v.value) == isNothing {
			r.fail(v.key, `env: expected "NAME: value", with no = in the name; quote a value that is empty, null or contains punctuation`)
			continue
		}

		value, ok := r.literal(v)
		switch {
		case strings.Contains(value, "\x00"):
			r.fail(v.value, "env: %s: the value contains a NUL byte", v.name)
		case ok:
			env = append(env, v.name+"="+value)
		}
	}

	return env
}

// detail encodes the settings that must match on all hosts, in addition to those in schedule.Job. Newer settings are
// omitted when empty, because every version must produce the same string for the same file.
func (c *Command) detail() string {
	text := fmt.Sprintf("%q %q %q %s", c.Args, slices.Sorted(slices.Values(c.Env)), c.Dir, c.Grace)
	if c.OnFailure != nil {
		text += fmt.Sprintf(" on_failure %q", c.OnFailure)
	}

	if c.Ping != nil {
		text += fmt.Sprintf(" ping %q", c.Ping)
	}

	if c.DropsOutput {
		text += " drops output"
	}

	if c.User != "" || c.Stdin != "" {
		text += fmt.Sprintf(" user %q input %q", c.User, c.Stdin)
	}

	return text
}

// runnable fills in the required fields of j with dummy values, so that only the caller's fields can fail validation.
func runnable(j schedule.Job) schedule.Job {
	if j.Name == "" {
		j.Name = "trial"
	}

	if j.When == nil {
		j.When = schedule.Every(time.Hour)
	}

	j.Run = func(context.Context, schedule.Tick) error { return nil }
	return j
}

// trySchedule validates a schedule name and jobs with package schedule.
func trySchedule(name string, jobs ...schedule.Job) error {
	locks, err := lockkeeper.New(stub{}, lockkeeper.Config{})
	if err != nil {
		return err
	}

	_, err = schedule.New(locks, schedule.Config{Name: name}, jobs...)
	return err
}

// tryJob validates a partial job with package schedule, and records any errors at e.
func (r *reader) tryJob(e entry, j schedule.Job) {
	j = runnable(j)
	for _, err := range flattenErrors(j.Check()) {
		r.fail(e.value, "%s", errors.Unwrap(err)) // without the name of the job
	}
}
