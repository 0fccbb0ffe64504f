package flushcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func statusCommand(a *cli.App) *cobra.Command {
	var asJSON, watch, check bool
	var maxAge time.Duration
	c := &cobra.Command{
		Use:   "status -f FILE",
		Short: "Show whether changes are flushed, what waits, and which process is active",
		Long: `Show the state of the job and what to do about it, then the age of the oldest change that
is not flushed, how many keys wait or are parked, the pauses, the active process, and the
processes that could take over. It asks Redis, and not the database.

The first line begins with the most urgent state: OK, SCANNING, CATCHING UP, STANDBY NOT READY,
CONFIGURATION DIFFERS, PARKED KEYS, STRANDED KEYS, NOTHING FITS, SCAN FAILED, SCAN REFUSED,
MAPPING PAUSED, OTHER DATABASE, WAITING FOR DATABASE, WAITING FOR REDIS, NO ACTIVE PROCESS,
HELD BY ANOTHER PROGRAM, PAUSED, RESTORED, LOADING, REDIS EMPTIED, REDIS REFUSES WRITES or REPLACED.
A halt then lists your choices. Further states follow in lines that begin with "also". Only the
active process sees what waits for a mapping with take or a fixed key, and reports it every two
seconds. A note counts the keys that its scans find to begin like a pattern, but to fit no mapping.

--watch shows it again and again until Ctrl-C, with rates: every second in place on a
terminal, every two seconds one below the other elsewhere.

--check prints only the line that matters most, and exits with 1 if a change or a scan waits
for longer than --max-age, or if a person has to do something: no process is there, the database
or Redis does not answer, Redis refuses writes or has lost the job's data, either was restored,
a mapping is paused or fits nothing, a scan has failed or was refused, or keys are parked.`,
		Example: `  lockkeeper flush status -f players.yaml
  lockkeeper flush status -f players.yaml --watch
  lockkeeper flush status -f players.yaml --check --max-age 5m
  lockkeeper flush status -f players.yaml --json | jq .oldest_seconds`,
		RunE: func(c *cobra.Command, _ []string) error {
			return onConsole(a, c, func(ctx context.Context, c *console) error {
				if watch {
					return c.watchStatus(ctx, asJSON)
				}
				s, err := c.look(ctx)
				if err != nil {
					return err
				}
				switch {
				case check:
					return a.Verdict(s.Check(maxAge))
				case asJSON:
					return cli.PrintJSON(a.Stdout, s)
				}
				return cli.PrintLines(a.Stdout, s.lines(time.Now()))
			})
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "show it until Ctrl-C, with rates")
	cli.AddJSONFlag(c, &asJSON)
	cli.AddCheckFlag(c, &check, "json", "watch")
	c.Flags().DurationVar(&maxAge, "max-age", monitor.DefaultMaxAge, "with --check: how long a change may wait")
	return c
}

// maxParkedCauses is how many parked entries status reads for its advice. Redis lists no more taken ones.
const maxParkedCauses = 10_000

// look asks Redis for the status.
func (c *console) look(ctx context.Context) (*jobStatus, error) {
	s, lock, err := c.status(ctx)
	if err != nil {
		return nil, err
	}
	status := newJobStatus(c.Definition, s, lock, time.Now())
	status.ReadParkedCauses(ctx, c.engine, maxParkedCauses)
	status.Flush = status.WithRefusal(monitor.ProbeWrites(ctx, c.Locks))
	return status, nil
}

// A jobStatus is the status of a job, as a command shows it.
type jobStatus struct{ *monitor.Flush }

func newJobStatus(j *flushfile.Definition, s flush.Status, lock lockkeeper.State, now time.Time) *jobStatus {
	return &jobStatus{monitor.NewFlush(j.Origin(), j.Job, s, lock, now)}
}

// lines describes a status for people: first the state of the job, and then the age of the oldest change
// that is not flushed.
func (s *jobStatus) lines(now time.Time) []string {
	lines := monitor.StateLines(s.States)
	lines = append(lines, "", "oldest  "+s.OldestChange(), "job     "+s.Job)
	if s.Dirty > 0 || !s.Polls {
		lines = append(lines, "dirty   "+text.Count(s.Dirty, "key waits", "keys wait"))
	}
	if s.Unaged > 0 {
		lines = append(lines, fmt.Sprintf("        %d that the application put into a set, how long ago is not known", s.Unaged))
	}
	if s.Waiting > 0 {
		lines = append(lines, fmt.Sprintf("        %d for rows that are locked, or that they refer to", s.Waiting))
	}
	for _, h := range s.Held {
		lines = append(lines, fmt.Sprintf("        %d of the table %s, which is or was paused; the oldest for %s", h.Keys, h.Table, text.Duration(text.FromSeconds(h.OldestSeconds))))
	}
	for _, b := range s.Backlogs {
		if b.Entries > 0 {
			lines = append(lines, fmt.Sprintf("backlog at least %s of %s, for %s", text.Count(b.Entries, "entry", "entries"), b.Table, text.Duration(text.FromSeconds(b.OldestSeconds))))
		}
	}
	if s.Busy > 0 {
		lines = append(lines, fmt.Sprintf("        %d for rows that are locked or missing", s.Busy))
	}
	if r := s.Rates; r != nil {
		lines = append(lines, "rates   "+r.String())
	}
	lines = append(lines, fmt.Sprintf("parked  %d %s can't be flushed", s.Parked, s.ParkedNoun()))
	if s.Refused > 0 {
		lines = append(lines, "refused "+text.Count(s.Refused, "write that came too late", "writes that came too late"))
	}
	for _, loss := range s.Losses {
		lines = append(lines, "lost    "+s.DescribeLoss(loss))
	}
	for _, note := range slices.Concat(s.DiscardNotes(), s.UnmatchedNotes()) {
		lines = append(lines, "note    "+note)
	}
	for _, advice := range s.Advice() {
		lines = append(lines, "advice  "+advice)
	}
	if follow := s.Following(); follow != "" {
		lines = append(lines, "follows "+follow)
	}
	epoch := "none: no process has worked yet"
	if s.Epoch > 0 {
		epoch = fmt.Sprint(s.Epoch)
	}
	lines = append(lines, "epoch   "+epoch, "active  "+leaderLine(s.Active, now))
	lines = append(lines, s.processLines(now)...)
	lines = append(lines, s.pauseLines()...)
	return append(lines, s.scanLines(now)...)
}

func leaderLine(l *monitor.FlushLeader, now time.Time) string {
	if l == nil {
		return "none"
	}
	line := l.Label
	if !l.Since.IsZero() {
		line += ", for " + text.Duration(max(0, now.Sub(l.Since)))
	}
	if l.LeaseSeconds < 0 {
		return line + ", without a TTL"
	}
	return line + fmt.Sprintf("; %s left unless renewed", text.Duration(text.FromSeconds(l.LeaseSeconds)))
}

func (s *jobStatus) processLines(now time.Time) []string {
	if len(s.Processes) == 0 {
		return nil
	}
	return cli.TableLines(func(row func(cells ...string)) {
		row("PROCESS", "IS", "LAST PASS", "FLUSHED", "SAYS")
		for i := range s.Processes {
			p := &s.Processes[i]
			last := "-"
			if !p.LastPass.IsZero() {
				last = text.Duration(max(0, now.Sub(p.LastPass))) + " ago"
			}
			row(p.Label, p.Is(), last, text.Count(p.Total.Upserts+p.Total.Deletes, "row", "rows"), s.says(p))
		}
	})
}

// says returns the remarks about a process. The states above the table already include its trouble.
func (s *jobStatus) says(p *monitor.FlushProcess) string {
	var parts []string
	if p.ConfigDiffers {
		parts = append(parts, "other mappings than the file's")
	}
	if p.Refused > 0 {
		parts = append(parts, text.Count(p.Refused, "write came too late", "writes came too late"))
	}
	if p.Total.Missing > 0 {
		parts = append(parts, text.Count(p.Total.Missing, "changed key had gone, and its row was kept", "changed keys had gone, and their rows were kept"))
	}
	if p.Total.Taken > 0 {
		parts = append(parts, text.Count(p.Total.Taken, "entry was", "entries were")+" taken and sent to the database")
	}
	if p.Total.Dropped > 0 {
		parts = append(parts, text.Count(p.Total.Dropped, "value had no row, and was dropped", "values had no row, and were dropped"))
	}
	trouble := text.Line(p.Trouble)
	switch {
	case trouble == "":
	case slices.ContainsFunc(s.States, func(state monitor.State) bool { return strings.Contains(state.Text, trouble) }):
		parts = append(parts, "see above")
	default:
		parts = append(parts, strings.TrimPrefix(trouble, "flush: "))
	}
	if parts == nil {
		return "-"
	}
	return strings.Join(parts, "; ")
}

func (s *jobStatus) pauseLines() []string {
	if len(s.Pauses) == 0 {
		return nil
	}
	return cli.TableLines(func(row func(cells ...string)) {
		row("PAUSED", "SINCE", "BY", "REASON")
		for _, p := range s.Pauses {
			what, since, by := "the job", "-", text.Line(p.By)
			if p.Table != "" {
				what = "table " + p.Table
			}
			if !p.Since.IsZero() {
				since = p.Since.UTC().Format(time.RFC3339)
			}
			if p.Auto {
				by += ", automatically"
			}
			row(what, since, by, text.Line(p.Reason))
		}
	})
}

func (s *jobStatus) scanLines(now time.Time) []string {
	w := s.Worker()
	if w == nil || len(w.Scans) == 0 {
		return nil
	}
	return cli.TableLines(func(row func(cells ...string)) {
		row("SCAN OF", "ENDED", "KEYS", "CHANGED", "GONE", "DELETED", "SAYS")
		for _, scan := range w.Scans {
			says := "-"
			switch {
			case scan.Trouble != "":
				says = text.Line(scan.Trouble)
			case scan.Refused:
				says = "too many have gone: no row is deleted"
			case scan.Ignored > 0:
				says = fmt.Sprintf("%d left in Redis, such as %s", scan.Ignored, text.Line(scan.WhyIgnored))
			}
			row(scan.Table, text.Duration(max(0, now.Sub(scan.At)))+" ago", strconv.Itoa(scan.Keys), strconv.Itoa(scan.Changed),
				strconv.Itoa(scan.Gone), strconv.Itoa(scan.Deleted), says)
		}
	})
}
