package schedulecmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func checkCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "check -f FILE",
		Short: "Validate a config file and preview when its jobs would run",
		Long: `Validate a schedule config file, and print each job with its next scheduled times. This command
does not connect to Redis.

If the file is invalid, every error is reported as FILE:LINE:COLUMN: MESSAGE, and the exit code
is 64.`,
		Example: `  lockkeeper schedule check -f nightly.yaml`,
		RunE: func(c *cobra.Command, _ []string) error {
			t, err := loadSchedule(a, c)
			if err != nil {
				return err
			}

			return cli.PrintLines(a.Stdout, t.describe(a.Clock()))
		},
	}
}

// describe formats the schedule's settings and upcoming ticks.
func (f scheduleFile) describe(now time.Time) []string {
	lines := []string{fmt.Sprintf("schedule %s: lock TTL %s, history of %s per job", f.Name, f.TTL, text.Count(f.History, "run", "runs"))}
	for _, note := range f.Notes {
		lines = append(lines, "note: "+text.Line(note))
	}

	for i := range f.Jobs {
		j := &f.Jobs[i]
		lines = append(lines, "", fmt.Sprintf("%s: %s", j.Name, j.When))
		for _, line := range cli.TableLines(func(row func(cells ...string)) {
			row("next", f.nextTicks(j, now))
			row("runs", text.Line(text.ShellLine(j.Args)))
			if err := findProgram(j.Args[0], j.Dir); errors.Is(err, errCommandLine) {
				row("warning", err.Error())
			}

			row("where", kindOf(j))
			if j.FormerName != "" && j.Line == nil {
				row("former name", j.FormerName)
			}

			if j.Stdin != "" {
				row("input", text.ShellWord(j.Stdin))
			}

			if j.User != "" {
				row("as", j.User)
			}

			if limits := limitsOf(j); limits != "" {
				row("limits", limits)
			}

			if j.Retries > 0 {
				row("retries", fmt.Sprintf("up to %d, with a delay of %s before each", j.Retries, j.RetryPause))
			}

			if j.OnFailure != nil {
				row("on failure", text.Line(text.ShellLine(j.OnFailure)))
			}

			if j.Ping != nil { // the rest of the URL is secret
				row("pings", j.Ping.Scheme+"://"+j.Ping.Host)
			}
		})[1:] {
			lines = append(lines, "  "+line)
		}
	}

	if f.Crontab != nil {
		lines = append(lines, "", editAdvice)
	}

	return lines
}

const editAdvice = `Editing an entry creates a new job, so a tick runs twice while some hosts have the old entry.
To avoid this, reload or restart all schedulers between two of its ticks. If the job runs too
often for that, first pause it with lockkeeper schedule pause and wait for its run to finish.`

// nextTicks formats a job's next three scheduled times.
func (f scheduleFile) nextTicks(j *config.Command, now time.Time) string {
	var list []string
	for at := j.When.Next(now); !at.IsZero() && len(list) < 3; at = j.When.Next(at) {
		list = append(list, text.Moment(at.In(f.zone(j.Name)), now))
	}

	return strings.Join(list, ", ")
}

func kindOf(j *config.Command) string {
	kind := "on the first available host, at most once per tick"
	if j.Leader {
		kind = "on the leader; the next leader reruns an interrupted tick"
	}

	if j.CatchUp == schedule.CatchUpNone {
		return kind + "; skips missed ticks"
	}

	if j.CatchUpWithin > 0 {
		return kind + "; catches up on the latest missed tick within " + j.CatchUpWithin.String()
	}

	return kind + "; catches up on the latest missed tick"
}

func limitsOf(j *config.Command) string {
	var list []string
	for _, l := range []struct {
		what string
		d    time.Duration
	}{{"timeout", j.Timeout}, {"max_hold", j.MaxHold}, {"min_hold", j.MinHold}, {"jitter", j.Jitter}} {
		if l.d > 0 {
			list = append(list, l.what+" "+l.d.String())
		}
	}

	return strings.Join(list, ", ")
}
