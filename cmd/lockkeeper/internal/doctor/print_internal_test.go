package doctor

import (
	"fmt"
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
