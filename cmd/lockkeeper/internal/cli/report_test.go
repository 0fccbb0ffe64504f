package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRecapListsOrCountsEveryProblem(t *testing.T) {
	states := []monitor.State{
		{Name: "RUN FAILED", Text: "a", Do: monitor.Fix{Advice: "fix it"}},
		{Name: "RUN FAILED", Text: "b", Do: monitor.Fix{Advice: "fix it"}},
		{Name: "JOB IS LATE", Text: "b", IsImplied: true},
		{Name: "RUN FAILED", Text: "c: an error that is too long"},
		{Name: "JOB PAUSED", Text: "d"},
	}
	for _, tt := range []struct {
		name   string
		height int
		want   string
	}{
		{name: "all", height: 24, want: "RUN FAILED: b|RUN FAILED: c: an error tha...|JOB PAUSED: d"},
		{name: "some", height: 6, want: "RUN FAILED: b|and 2 more problems; see above"},
		{name: "only the count", height: 2, want: "and 3 more problems; see above"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := Report{Width: 30, Height: tt.height}

			lines := r.recap(states, "nightly")

			assert.Equal(t, strings.Join(lines, "|"), "RUN FAILED: a. Fix it|"+tt.want+"|verdict: 0 problems, 4 noti...")
		})
	}
}

func TestRecapOmitsProblemsThatVisibleRowsShow(t *testing.T) {
	paused := func(job string) monitor.State {
		return monitor.State{Name: monitor.StateJobPaused, Job: job, Text: job}
	}
	clock := monitor.State{Name: monitor.StateClock, Text: "web-1"}
	options := &monitor.Decision{Summary: "j9", Choices: []monitor.Choice{{When: "Resume it.", Cost: "Nothing is lost."}}}

	for _, tt := range []struct {
		name   string
		states []monitor.State
		want   []string
	}{
		{name: "rows on the screen", states: []monitor.State{paused("j4"), paused("j9")}},
		{name: "a row above the screen", states: []monitor.State{paused("j9"), paused("j1")}, want: []string{"JOB PAUSED: j1"}},
		{name: "a state without a row", states: []monitor.State{clock, paused("j9")}, want: []string{"CLOCK IS WRONG: web-1"}},
		{
			name:   "a row that the recap displaces",
			states: []monitor.State{clock, paused("j3"), paused("j4"), paused("j9")},
			want:   []string{"CLOCK IS WRONG: web-1", "JOB PAUSED: j3", "JOB PAUSED: j4"},
		},
		{
			name:   "a job's second state",
			states: []monitor.State{paused("j9"), {Name: monitor.StateStopping, Job: "j9", Text: "j9"}},
			want:   []string{"STOPPING: j9"},
		},
		{
			name:   "recovery options",
			states: []monitor.State{{Name: monitor.StateJobPaused, Job: "j9", Decision: options}},
			want:   []string{"JOB PAUSED: j9", "", "  Resume it.", "  Nothing is lost."},
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var jobs []JobRow
			for i := range 10 {
				name := fmt.Sprint("j", i)
				status := monitor.Status{State: monitor.StateJobPaused, Word: "paused"}
				jobs = append(jobs, JobRow{Cells: []string{name, "paused", "-", "-", "not yet"}, Status: status, Job: name})
			}
			r := Report{Width: 80, Height: 9} // j2 to j9, and the prompt
			r.AddScheduledJobs(monitor.JobColumns(), jobs)

			lines := r.recap(tt.states, "nightly")

			assert.SliceEqual(t, lines, append(tt.want, verdictOn(tt.states)))
		})
	}
}

func TestTallReportEndsWithVerdict(t *testing.T) {
	options := &monitor.Decision{Summary: "halted", Choices: []monitor.Choice{{When: "Resume it.", Cost: "Nothing is lost."}}}
	details := monitor.Fix{Advice: "see:", Command: "lockkeeper flush status views"}
	for _, tt := range []struct {
		name  string
		state monitor.State
		want  string
	}{
		{name: "healthy", state: monitor.State{Name: monitor.StateOK, Text: "all is well"}, want: "\nOK: all is well\n"},
		{
			name:  "healthy after a data loss",
			state: monitor.State{Name: monitor.StateOK, Text: "views lost data", Do: details},
			want:  " lockkeeper flush status views\nverdict: OK\n",
		},
		{
			name:  "recovery options",
			state: monitor.State{Name: monitor.StateRestored, Decision: options, Fails: true, IsHalt: true},
			want:  " Nothing is lost.\nverdict: 1 problem (RESTORED)\n",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			states := []monitor.State{tt.state}
			terminal := Layout{Width: 80, Height: 24}
			r := Report{Layout: terminal, Lines: terminal.States(states)}
			r.Add(slices.Repeat([]string{"detail"}, terminal.Height)...)
			var out strings.Builder

			assert.NoError(t, r.Print(&Screen{Out: &out}, states, "views"))

			assert.True(t, strings.HasSuffix(out.String(), tt.want), out.String())
		})
	}
}

func TestReportColorsOnlyStatusWords(t *testing.T) {
	states := []monitor.State{
		{Name: monitor.StateFailed, Text: "export", Fails: true},
		{Name: monitor.StateJobPaused, Text: "paused"},
	}
	jobs := []JobRow{
		{Cells: []string{"export", "02:30", "5m", "-", "failed"}, Status: monitor.Status{Word: "failing", Mark: monitor.MarkBad}},
		{Cells: []string{"paused", "paused", "-", "-", "not yet"}, Status: monitor.Status{Word: "paused", Mark: monitor.MarkNote}},
		{Cells: []string{"OK", "02:30", "5m", "-", "OK"}, Status: monitor.Status{Word: "OK", Mark: monitor.MarkGood}},
	}
	render := func(l Layout, color bool) string {
		var out strings.Builder
		r := Report{Layout: l, Lines: l.States(states)}
		r.AddScheduledJobs(monitor.JobColumns(), jobs)
		assert.NoError(t, r.Print(&Screen{Out: &out, Color: color}, states, "nightly"))
		return out.String()
	}

	for _, tt := range []struct {
		name  string
		width int
		want  []string
	}{
		{name: "table", width: 80, want: []string{
			"\x1b[31mRUN FAILED\x1b[0m: export\n",
			"\x1b[33mJOB PAUSED\x1b[0m: paused\n",
			"\nexport  \x1b[31mfailing\x1b[0m  02:30 ",
			"\npaused  \x1b[33mpaused\x1b[0m   paused ",
			"\nOK      \x1b[32mOK\x1b[0m       02:30 ",
		}},
		{name: "records", width: 20, want: []string{"  \x1b[31mfailing\x1b[0m\n"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			terminal := Layout{Width: tt.width, Height: 50}

			colored := render(terminal, true)

			for _, want := range tt.want {
				assert.Contains(t, colored, want)
			}
			assert.Equal(t, monitor.StripColors(colored), render(terminal, false))
		})
	}
}
