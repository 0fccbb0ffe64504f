package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func flushWithStatus(s flush.Status) *Flush {
	return NewFlush(FlushFile("f.yaml", 0), "job", s, lockkeeper.State{Held: true}, now)
}

func TestHaltListsRecoveryOptions(t *testing.T) {
	t.Parallel()
	f := flushWithStatus(flush.Status{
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
	assert.NotEqual(t, f.StateNamed(StateRestored), nil, "JSON output needs both states", f.States)
}

func TestHaltedJobIsNotSaidToContinue(t *testing.T) {
	t.Parallel()
	loss := flush.Loss{At: now, Text: "Redis has lost its last writes; the job goes on, and some rows are newer"}

	halted := flushWithStatus(flush.Status{Restored: now}).DescribeLoss(loss)
	if want := "writes; some rows are newer"; !strings.HasSuffix(halted, want) {
		t.Errorf("halted job: got %q, want suffix %q", halted, want)
	}

	running := flushWithStatus(flush.Status{}).DescribeLoss(loss)
	if !strings.HasSuffix(running, loss.Text) {
		t.Errorf("running job: got %q, want suffix %q", running, loss.Text)
	}
}

func TestChoicesApplyToTheJob(t *testing.T) {
	t.Parallel()
	mirror := flush.MappingCounts{All: 1, NeedLoad: 1}
	counter := flush.MappingCounts{All: 1, Taking: 1}
	both := flush.MappingCounts{All: 2, Taking: 1, NeedLoad: 1}
	custom := flush.MappingCounts{All: 1, NeedLoad: 1, Unloadable: 1}
	emptied := &flush.Emptied{}
	loaded := &flush.Emptied{Loaded: []string{"player"}}
	trouble := func(source string) []flush.Member {
		return []flush.Member{{Epoch: 1, Trouble: "no", TroubleSource: source}}
	}
	loads := []string{"load --dry-run", "load --prefer database", "load --prefer redis", "resume --accept-empty"}

	for name, tt := range map[string]struct {
		status   flush.Status
		commands []string // "" for an option without a command
		text     string
	}{
		"unknown mappings": {
			status:   flush.Status{Emptied: emptied},
			commands: loads,
		},
		"a mirror and a counter": {
			status:   flush.Status{Emptied: emptied, Mappings: both},
			commands: loads, text: "one last step",
		},
		"the same after the load": {
			status:   flush.Status{Emptied: loaded, Mappings: both},
			commands: []string{"resume --accept-empty"}, text: "This discards nothing",
		},
		"a counter": {
			status:   flush.Status{Emptied: emptied, Mappings: counter},
			commands: []string{"resume --accept-empty"}, text: "This discards nothing",
		},
		"a stream": {
			status:   flush.Status{Emptied: emptied, Mappings: flush.MappingCounts{All: 1}},
			commands: []string{"resume --accept-empty"}, text: "This discards nothing",
		},
		"statements": {
			status:   flush.Status{Emptied: emptied, Mappings: custom},
			commands: []string{"resume --accept-empty"}, text: "replaces its row",
		},
		"a restore": {
			status:   flush.Status{Restored: now, Mappings: counter},
			commands: []string{"resume --accept-restored", ""}, text: "wait for any restore in progress",
		},
		"a mirror's other database": {
			status:   flush.Status{Members: trouble("other_database"), Mappings: mirror},
			commands: []string{"run", "run --adopt-database"},
		},
		"a counter's other database": {
			status:   flush.Status{Members: trouble("other_database"), Mappings: counter},
			commands: []string{"run", "run --adopt-database"}, text: StateRestored,
		},
		"dropped tables": {
			status:   flush.Status{Members: trouble("dropped_tables"), Mappings: counter},
			commands: []string{"", "run --migrate --adopt-database"}, text: StateRestored,
		},
		"a restore of dropped tables": {
			status:   flush.Status{Members: trouble("dropped_tables"), Mappings: counter},
			commands: []string{"", "run --migrate --adopt-database"}, text: "drop them, or they are written twice",
		},
		"another meaning": {
			status:   flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, ChangesMeaning: true}}},
			commands: []string{"check --tables", "resume --table t"},
		},
		"many parked keys": {
			status:   flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true}}},
			commands: []string{"parked ls --table t", "resume --table t"},
		},
		"a missing table": {
			status:   flush.Status{Pauses: []flush.Pause{{Table: "t", Auto: true, Retries: true, Reason: "no such table: t"}}},
			commands: []string{"migrate"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			state := flushWithStatus(tt.status).States[0]

			var commands []string
			for _, choice := range state.Decision.Choices {
				command := strings.TrimPrefix(choice.Command, "lockkeeper flush ")
				commands = append(commands, strings.TrimSuffix(command, " -f f.yaml"))
			}
			assert.SliceEqual(t, commands, tt.commands)

			lines := state.Lines(true)
			text := strings.Join(lines, "\n")
			assert.Contains(t, text, tt.text)
			assert.LessOrEqual(t, len(lines[0]), 110, "the headline is too long", lines[0])
			if tt.status.Mappings == mirror {
				assert.NotContains(t, text, StateRestored)
			}
		})
	}
}
