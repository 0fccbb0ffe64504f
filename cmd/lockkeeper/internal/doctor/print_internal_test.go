package doctor

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTallReportEndsWithWarnings(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name             string
		warnings, height int
		wantLast         string // "" if there must be no summary
	}{
		{name: "pipe", warnings: 30},
		{name: "fits", warnings: 2, height: 100},
		{name: "only notes", height: 24},
		{name: "whole headlines", warnings: 2, height: 24, wantLast: "word end"},
		{name: "shortened headlines", warnings: 21, height: 24, wantLast: "word..."},
		{name: "too many", warnings: 30, height: 24, wantLast: "and 10 more"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := &Report{Verdict: Warning}
			for i := range tt.warnings + 10 {
				what := fmt.Sprintf("mapping%d: %send", i, strings.Repeat("word ", 20))
				r.Findings = append(r.Findings, Finding{Check: "job", Level: warningIf(i < tt.warnings), What: what})
			}

			var out strings.Builder
			require.NoError(t, r.Print(&out, cli.Layout{Width: 80, Height: tt.height}, false))

			_, summary, hasSummary := strings.Cut(out.String(), "\nSummary")
			assert.Equal(t, hasSummary, tt.wantLast != "")
			if hasSummary {
				assert.Contains(t, summary, "WARNING  job: mapping0: ")
				assert.Contains(t, summary, tt.wantLast+"\nverdict")
				assert.Less(t, strings.Count(summary, "\n"), tt.height)
			}
		})
	}
}

func TestStrictFailsOnWarningsButNotNotes(t *testing.T) {
	t.Parallel()
	assert.True(t, (&Report{Verdict: Warning, isStrict: true}).fails())
	assert.False(t, (&Report{Verdict: Note, isStrict: true}).fails())
	assert.False(t, (&Report{Verdict: Warning}).fails())
}

func TestVerdictNamesWhatWasNotVerified(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ kind, mapping, want string }{
		{kind: flushstate.KindNoKeys, mapping: "articles", want: `could not verify "articles"`},
		{kind: flushstate.KindIncomplete, mapping: "articles", want: `could not verify "articles"`},
		{kind: flushstate.KindIncomplete, want: `could not verify "blog"`},
		{kind: flushstate.KindExpiry, mapping: "sessions", want: "no problems found"},
	} {
		t.Run(tt.kind, func(t *testing.T) {
			job := &FlushJob{Name: "blog", Findings: []flush.Finding{{Kind: tt.kind, Mapping: tt.mapping}}}
			report := &Report{Verdict: Note, unverified: job.listUnverified()}

			assert.Contains(t, report.verdict(), tt.want)
		})
	}
}

func TestVerdictNamesMappingWhoseRowsAreMissing(t *testing.T) {
	t.Parallel()
	worker := flush.Member{Epoch: 1, RowsMissing: []flush.MissingRows{{Mapping: "articles"}}}
	status := flush.Status{Epoch: 1, Members: []flush.Member{worker}}
	job := &FlushJob{Status: monitor.NewFlush(monitor.Origin{}, "blog", status, lockkeeper.State{Held: true}, time.Now())}
	report := &Report{Verdict: Note, unverified: job.listUnverified()}

	assert.Contains(t, report.verdict(), `could not verify "articles"`)
}

func TestVerdictSaysThatTheHealthCheckFails(t *testing.T) {
	t.Parallel()
	backlog := func(f *Facts) {
		f.Keys.UnattendedJobs = []UnattendedJob{{Job: "players", Changes: 2, Since: time.Hour}}
	}
	for _, tt := range []struct {
		name  string
		setup func(*Facts)
	}{
		{name: "backlog without a worker", setup: backlog},
		{name: "beside a warning", setup: func(f *Facts) { backlog(f); f.Config["tcp-keepalive"] = "0" }},
		{name: "lag", setup: func(f *Facts) {
			addFlushJob(f).Status.States = []monitor.State{{Name: monitor.StateBehind, Fails: true}}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := healthy()
			tt.setup(facts)

			assert.Contains(t, Diagnose(facts).verdict(), "the health check fails")
		})
	}
}

func printed(t *testing.T, r *Report, screen cli.Layout) string {
	t.Helper()
	var out strings.Builder
	require.NoError(t, r.Print(&out, screen, false))
	return out.String()
}

func TestTerminalAbridgesRoutineNotes(t *testing.T) {
	t.Parallel()
	terminal, pipe := cli.Layout{Width: 80, Height: 24}, cli.Layout{Width: 80}
	for _, tt := range []struct {
		name  string
		setup func(*Facts)
		want  string
	}{
		{
			name:  "fsync",
			setup: func(f *Facts) { f.Config["appendfsync"] = "everysec" },
			want:  "persistence: a host crash can lose the last second or two of writes",
		},
		{
			name:  "hidden settings",
			setup: func(f *Facts) { f.Config = nil },
			want:  "settings: CONFIG was denied, so some settings were not checked",
		},
		{
			name:  "no TLS",
			setup: func(f *Facts) { f.Network = Network{} },
			want:  "encryption: the connection to Redis is not encrypted",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := healthy()
			tt.setup(facts)
			r := Diagnose(facts)

			abridged := printed(t, r, terminal)
			full := printed(t, r, pipe)
			r.isVerbose = true
			verbose := printed(t, r, terminal)

			assert.Contains(t, abridged, "\nnote     "+tt.want+"\nok       ")
			assert.Contains(t, abridged, " checks passed; for the full report, add --verbose\nverdict")
			assert.Contains(t, full, "\n  why    ")
			assert.Equal(t, verbose, full)
		})
	}
}

func TestNoteAboutSomeServersIsNotAbridged(t *testing.T) {
	t.Parallel()
	differing := healthy()
	differing.Server = "10.0.0.9:6379"
	differing.Config["appendfsync"] = "everysec"

	screen := printed(t, Diagnose(healthy(), differing), cli.Layout{Width: 80, Height: 24})

	assert.Contains(t, screen, "persistence: 10.0.0.9:6379: a host crash")
}

func TestNotesAboutTheJobComeFirst(t *testing.T) {
	t.Parallel()
	r := &Report{Verdict: Warning, Findings: []Finding{
		{Check: "clock", Level: Warning, What: "#1"},
		{Check: "job", Level: Warning, What: "#2"},
		{Check: "persistence", Level: Note, What: "#6", short: "#6"},
		{Check: "replicas", Level: Note, What: "#5"},
		{Check: "job", Level: Note, What: "#4", short: "#4"},
		{Check: "standby", Level: Note, What: "#3"},
	}}

	for name, screen := range map[string]cli.Layout{"terminal": {Width: 80, Height: 24}, "pipe": {Width: 80}} {
		t.Run(name, func(t *testing.T) {
			order := regexp.MustCompile(`#\d`).FindAllString(printed(t, r, screen), -1)

			assert.Equal(t, strings.Join(order, " "), "#1 #2 #3 #4 #5 #6")
		})
	}
}

func TestNoAdviceToStartAWorkerWhileRedisRejectsWrites(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name       string
		reply      string
		wantAdvice int
	}{
		{name: "failed snapshot", reply: "MISCONF Redis is configured to save RDB snapshots"},
		{name: "too few replicas", reply: "NOREPLICAS Not enough good replicas to write."},
		{name: "a worker frees memory", reply: "OOM command not allowed when used memory > 'maxmemory'.", wantAdvice: 2},
		{name: "another error", reply: "ERR unknown command 'evalsha'", wantAdvice: 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := healthy()
			addFlushJob(facts).Status.Processes = nil
			facts.Keys.UnattendedJobs = []UnattendedJob{{Job: "players", Changes: 2, Since: time.Hour}}
			facts.Trials = Trials{Lock: rejectedTrial("acquire", tt.reply)}

			report := printed(t, Diagnose(facts), cli.Layout{Width: 80})

			assert.Equal(t, strings.Count(report, "start a worker"), tt.wantAdvice, report)
		})
	}
}
