package schedulecmd

import (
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
		Short: "Check a file, and show when its jobs would run",
		Long: `Check the file of a schedule, and show what runs when, with the next times of each job. Redis
is not touched. Errors come all at once, as FILE:LINE:COLUMN: MESSAGE, with exit code 64.`,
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

// describe shows what a schedule does from now on.
func (t timetable) describe(now time.Time) []string {
	lines := []string{fmt.Sprintf("schedule %s: locks with a TTL of %s, %s of each job kept", t.Name, t.TTL, text.Count(t.History, "run", "runs"))}
	for _, note := range t.Notes {
		lines = append(lines, "note: "+text.Line(note))
	}
	for i := range t.Jobs {
		j := &t.Jobs[i]
		lines = append(lines, "", fmt.Sprintf("%s: %s", j.Name, j.When))
		for _, line := range cli.TableLines(func(row func(cells ...string)) {
			row("next", t.nextTicks(j, now))
			row("runs", text.Line(text.ShellLine(j.Args)))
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
				row("retries", fmt.Sprintf("up to %d after a failure, each after %s", j.Retries, j.RetryPause))
			}
			if j.OnFailure != nil {
				row("on failure", text.Line(text.ShellLine(j.OnFailure)))
			}
			if j.Ping != nil { // the rest of it is a secret
				row("pings", j.Ping.Scheme+"://"+j.Ping.Host)
			}
		})[1:] {
			lines = append(lines, "  "+line)
		}
	}
	if t.Crontab != nil {
		lines = append(lines, "", editAdvice)
	}
	return lines
}

const editAdvice = `An edited line is a new job, and a tick runs twice while some machines have the old line.
To edit a line safely, restart all machines between two of its ticks. If the ticks are too
close for that, first pause the old job with lockkeeper schedule pause, and let its run end.`

// nextTicks shows the next three times of a job.
func (t timetable) nextTicks(j *config.Command, now time.Time) string {
	var list []string
	for at := j.When.Next(now); !at.IsZero() && len(list) < 3; at = j.When.Next(at) {
		list = append(list, text.Moment(at.In(t.zone(j.Name)), now))
	}
	return strings.Join(list, ", ")
}

func kindOf(j *config.Command) string {
	kind := "on the first machine that is ready, at most once a tick"
	if j.Leader {
		kind = "on one machine; the next one repeats a run that was cut short"
	}
	if j.CatchUp == schedule.CatchUpNone {
		return kind + "; missed ticks are dropped"
	}
	return kind + "; of missed ticks the latest is run"
}

func limitsOf(j *config.Command) string {
	var list []string
	for _, l := range []struct {
		what string
		d    time.Duration
	}{{"ended after", j.Timeout}, {"run elsewhere after", j.MaxHold}, {"not again within", j.MinHold}, {"later by up to", j.Jitter}} {
		if l.d > 0 {
			list = append(list, l.what+" "+l.d.String())
		}
	}
	return strings.Join(list, ", ")
}
