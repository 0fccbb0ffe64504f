package monitor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func judgeFlush(s flush.Status) *Flush {
	return NewFlush(FlushFile("f.yaml", 0), "job", s, lockkeeper.State{Held: true}, now)
}

func TestHaltInATerminal(t *testing.T) {
	t.Parallel()
	f := judgeFlush(flush.Status{
		Emptied:  &flush.Emptied{Since: now, GoneBack: true, LostSeconds: 12, LostAt: now.Add(-time.Hour)},
		Restored: now, Gap: &flush.Gap{Older: "redis", Entries: 7},
	})
	const want = `REDIS EMPTIED: Redis has reverted to older data, so the job is halted
  Redis probably restarted from a snapshot. Compared with the database, it is missing up to 12s of writes.
  Detected at 2026-12-01T12:00:00Z. No rows are written until you choose a recovery option.
  The take mappings are affected too: resuming writes up to 7 consumed entries a second time.

  If you're unsure which side to keep, start with a dry run.
  This changes nothing.
      lockkeeper flush load --dry-run --prefer database -f f.yaml

  If the new writes outweigh those that Redis lost, keep the Redis values.
  This discards up to 12s of writes from the database, and writes up to 7 consumed entries a second time.
      lockkeeper flush resume --accept-empty --accept-restored -f f.yaml

  If the writes that Redis lost outweigh the new ones, keep the database values.
  For keys that have a row, this discards the application's writes since the data loss (about 1h0m0s). ` +
		`The job then stays halted with RESTORED until you resume it, which writes up to 7 consumed entries a second time.
      lockkeeper flush load --prefer database -f f.yaml`
	assert.Equal(t, strings.Join(StateLines(f.States), "\n"), want)
	if f.StateNamed(StateRestored) == nil {
		t.Errorf("the states for JSON lack %s: %+v", StateRestored, f.States)
	}
}

func TestHaltedJobIsNotSaidToContinue(t *testing.T) {
	t.Parallel()
	loss := flush.Loss{At: now, Text: "Redis has lost its last writes; the job goes on, and some rows are newer"}
	if got := judgeFlush(flush.Status{Restored: now}).DescribeLoss(loss); !strings.HasSuffix(got, "writes; some rows are newer") {
		t.Errorf("a halted job reports %q", got)
	}
	if got := judgeFlush(flush.Status{}).DescribeLoss(loss); !strings.HasSuffix(got, loss.Text) {
		t.Errorf("a running job reports %q", got)
	}
}

func TestChoicesApplyToTheJob(t *testing.T) {
	t.Parallel()
	mirror, counter := flush.MappingCounts{All: 1, NeedLoad: 1}, flush.MappingCounts{All: 1, Taking: 1}
	both, custom := flush.MappingCounts{All: 2, Taking: 1, NeedLoad: 1}, flush.MappingCounts{All: 1, NeedLoad: 1, Unloadable: 1}
	emptied, loaded := &flush.Emptied{}, &flush.Emptied{Loaded: []string{"player"}}
	trouble := func(source string) []flush.Member {
		return []flush.Member{{Epoch: 1, Trouble: "no", TroubleSource: source}}
	}
	const loads = "load --dry-run, load --prefer database, load --prefer redis, resume --accept-empty"
	for name, c := range map[string]struct {
		status         flush.Status
		commands, says string
	}{
		"unknown mappings":           {flush.Status{Emptied: emptied}, loads, ""},
		"a mirror and a counter":     {flush.Status{Emptied: emptied, Mappings: both}, loads, "one last step"},
		"the same after the load":    {flush.Status{Emptied: loaded, Mappings: both}, "resume --accept-empty", "This discards nothing"},
		"a counter":                  {flush.Status{Emptied: emptied, Mappings: counter}, "resume --accept-empty", "This discards nothing"},
		"a stream":                   {flush.Status{Emptied: emptied, Mappings: flush.MappingCounts{All: 1}}, "resume --accept-empty", "This discards nothing"},
		"statements":                 {flush.Status{Emptied: emptied, Mappings: custom}, "resume --accept-empty", "replaces its row"},
		"a restore":                  {flush.Status{Restored: now, Mappings: counter}, "resume --accept-restored, ", "wait for any restore in progress"},
		"a mirror's other database":  {flush.Status{Members: trouble("other_database"), Mappings: mirror}, "run, run --adopt-database", ""},
		"a counter's other database": {flush.Status{Members: trouble("other_database"), Mappings: counter}, "run, run --adopt-database", StateRestored},
		"dropped tables":             {flush.Status{Members: trouble("dropped_tables"), Mappings: counter}, ", run --migrate --adopt-database", StateRestored},
		"another meaning":            {flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, ChangesMeaning: true}}}, "check --tables, resume --table t", ""},
		"many parked keys":           {flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true}}}, "parked ls --table t, resume --table t", ""},
		"a missing column":           {flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, Retries: true}}}, "migrate", ""},
	} {
		state := judgeFlush(c.status).States[0]
		var commands []string
		for _, choice := range state.Decision.Choices {
			commands = append(commands, strings.TrimSuffix(strings.TrimPrefix(choice.Command, "lockkeeper flush "), " -f f.yaml"))
		}
		lines := state.Lines(true)
		says := func(text string) bool {
			return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) })
		}
		if strings.Join(commands, ", ") != c.commands || !says(c.says) || len(lines[0]) > 110 || (c.status.Mappings == mirror && says(StateRestored)) {
			t.Errorf("%s: want %s, and %q in\n%s", name, c.commands, c.says, strings.Join(lines, "\n"))
		}
	}
}
