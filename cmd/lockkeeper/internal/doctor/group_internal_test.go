package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestReportGroupsFindingsThatDifferOnlyInTheirMapping(t *testing.T) {
	t.Parallel()
	idle := func(name string, m flush.Mapping) flush.Finding {
		return flush.Finding{Mapping: name, Problem: fmt.Sprintf("no key matches %q", m.Keys)}
	}
	erases := func(name string, m flush.Mapping) flush.Finding {
		return flush.Finding{
			Mapping: name, Code: flushstate.CodeErased, Column: "n", IsWarning: true,
			Problem: fmt.Sprintf("table %q loses values", m.Table), Remedy: "run doctor with --ignore erased:" + name + ".n",
		}
	}
	for name, tt := range map[string]struct {
		mappings int
		find     func(name string, m flush.Mapping) flush.Finding
		accepted []Code
		want     string
	}{
		"notes": {mappings: 4, find: idle, want: `
note     job: 4 mappings, such as t0: no key matches "k0:{id}"
  also   t1 t2 t3
`},
		"two notes": {mappings: 2, find: idle, want: `
note     job: t0: no key matches "k0:{id}"

note     job: t1: no key matches "k1:{id}"
`},
		"warnings": {mappings: 4, find: erases, want: `
WARNING  job: 4 mappings, such as t0: table "t0" loses values
  fix    run doctor with --ignore erased:t0.n
  accept --ignore erased:t0.n --ignore erased:t1.n --ignore erased:t2.n
         --ignore erased:t3.n
`},
		"one is accepted": {mappings: 4, find: erases, accepted: []Code{"erased:t1.n"}, want: `
WARNING  job: 3 mappings, such as t0: table "t0" loses values
  fix    run doctor with --ignore erased:t0.n
  accept --ignore erased:t0.n --ignore erased:t2.n --ignore erased:t3.n

accepted job: t1: table "t1" loses values
  fix    run doctor with --ignore erased:t1.n
  code   erased:t1.n
`},
		"different evidence": {mappings: 3, want: `
note     job: t0: the value is "a t0"

note     job: t1: the value is "a t1"

note     job: t2: the value is "a t2"
`, find: func(name string, _ flush.Mapping) flush.Finding {
			return flush.Finding{Mapping: name, Problem: `the value is "a ` + name + `"`}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			job := &FlushJob{Mappings: make(map[string]flush.Mapping)}
			for i := range tt.mappings {
				m := flush.Mapping{Keys: fmt.Sprintf("k%d:{id}", i), Table: fmt.Sprint("t", i)}
				job.Mappings[m.Table] = m
				job.Findings = append(job.Findings, tt.find(m.Table, m))
			}
			r := &Report{Findings: checkMappings(&Facts{FlushJob: job})}
			for i := range r.Findings {
				r.Findings[i].Check = "job"
			}
			r.accept(tt.accepted)

			var out strings.Builder
			require.NoError(t, r.Print(&out, cli.Layout{Width: 80}, false))

			assert.Contains(t, out.String(), tt.want+"\nverdict")
			assert.Len(t, r.Findings, tt.mappings, "JSON keeps them separate")
		})
	}
}
