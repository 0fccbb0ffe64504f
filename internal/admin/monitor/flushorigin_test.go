package monitor

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCommandDependsOnWhereJobIsDefined(t *testing.T) {
	t.Parallel()
	const withFile, inGo = "lockkeeper flush resync -f FILE", `engine.Resync(ctx, "", nil)`
	for name, tt := range map[string]struct {
		workers []flush.Member
		want    string
	}{
		"Go":           {workers: []flush.Member{{DefinedIn: "go"}, {DefinedIn: "go"}}, want: inGo},
		"file":         {workers: []flush.Member{{DefinedIn: "file"}}, want: withFile},
		"both":         {workers: []flush.Member{{DefinedIn: "go"}, {DefinedIn: "file"}}, want: withFile + " # in Go: " + inGo},
		"older worker": {workers: []flush.Member{{}, {DefinedIn: "go"}}, want: withFile + " # in Go: " + inGo},
		"no worker":    {want: withFile + " # in Go: " + inGo},
	} {
		t.Run(name, func(t *testing.T) {
			origin := FlushOnRedis("views", flush.Status{Members: tt.workers})

			assert.Equal(t, origin.Command("resync"), tt.want)
			assert.Equal(t, origin.Command("parked ls --table", "a b"), "lockkeeper flush parked ls --table 'a b' views")
		})
	}
}

func TestGoJobIsNotReferredToAConfigFile(t *testing.T) {
	t.Parallel()
	worker := func(m flush.Member) []flush.Member {
		m.Epoch = 1
		return []flush.Member{m}
	}
	trouble := func(source string) flush.Status {
		return flush.Status{Members: worker(flush.Member{Trouble: "no", TroubleSource: source})}
	}
	scan := func(result flush.ScanResult) flush.Status {
		return flush.Status{Members: worker(flush.Member{Scans: []flush.ScanResult{result}})}
	}

	for name, tt := range map[string]struct {
		status flush.Status
		want   string
	}{
		"idle":            {want: "engine.Resync("},
		"emptied":         {status: flush.Status{Emptied: &flush.Emptied{}}, want: "Prefer: flush.PreferRedis"},
		"older snapshot":  {status: flush.Status{Emptied: &flush.Emptied{GoneBack: true}}, want: "DryRun: true, Prefer"},
		"restored":        {status: flush.Status{Restored: now}, want: "Config.AcceptRestored"},
		"other database":  {status: trouble("other_database"), want: "Config.AdoptDatabase"},
		"dropped tables":  {status: trouble("dropped_tables"), want: "flush.Open with Config.AdoptDatabase"},
		"remade tables":   {status: trouble("remade_tables"), want: "Config.AdoptDatabase"},
		"refused scan":    {status: scan(flush.ScanResult{Table: "t", Refused: true}), want: `VerifyOptions{Table: "t"}`},
		"nothing fits":    {status: scan(flush.ScanResult{Table: "t", NothingFits: true}), want: "engine.Plan("},
		"changed meaning": {status: flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, ChangesMeaning: true}}}, want: "PreviewPauses"},
		"missing table":   {status: flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, Retries: true}}}, want: "SQL.Migrate"},
		"many parked":     {status: flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true}}}, want: "parked ls --table t views"},
		"stranded job":    {status: flush.Status{StrandedJobs: []string{"old"}}, want: `Config.Job = "old"`},
		"other mappings":  {status: flush.Status{Config: "newer"}, want: "the same Go code"},
	} {
		t.Run(name, func(t *testing.T) {
			s := tt.status
			s.Epoch = 1
			if s.Members == nil {
				s.Members = worker(flush.Member{})
			}
			s.Members[0].DefinedIn = "go"

			job := NewFlush(FlushOnRedis("views", s), "views", s, lockkeeper.State{Held: true}, now)

			all := strings.Join(append(StateLines(job.States), job.Health().Text), "\n")
			assert.Contains(t, all, tt.want)
			assert.NotContains(t, strings.ToLower(all), "file")
		})
	}
}
