package jobstore

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Scripts receive numbers as strings, and as a string, "10" sorts before "9".
func TestScriptsCompareNumbersByValue(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, tt := range []struct {
		script, name, before string
		args                 argv
		want                 string // one field of the state afterwards
	}{
		{script: "claim", name: "later tick", before: "last=9", args: argv{"number": "10"}, want: "last=10"},
		{script: "claim", name: "earlier tick", before: "last=10", args: argv{"number": "9"}, want: "last=10"},
		{script: "claim", name: "fewer lost runs than the limit", before: "lost=8,run=6 tick 20 5 it",
			args: argv{"mode": "leader", "maxLostRuns": "10"}, want: "lost=9"},
		{script: "finish", name: "later tick", before: "last=9,run=7 tick 10 5 me", args: argv{"number": "10"},
			want: "last=10"},
		{script: "finish", name: "earlier tick", before: "last=10,run=7 tick 9 5 me", args: argv{"number": "9"},
			want: "last=10"},
		{script: "finish", name: "later run without a claim", before: "ended=6 tick 9 ",
			args: argv{"number": "10", "isDone": "0"}, want: "ended=7 tick 10 "},
		{script: "finish", name: "earlier run without a claim", before: "ended=6 tick 10 ",
			args: argv{"number": "9", "isDone": "0"}, want: "ended=6 tick 10 "},
		{script: "stop", name: "later tick", before: "last=9,run=7 tick 10 5 me",
			args: argv{"number": "10"}, want: "last=10"},
		{script: "stop", name: "earlier tick", before: "last=10,run=7 tick 9 5 me",
			args: argv{"number": "9"}, want: "last=10"},
		{script: "join", name: "later tick", before: "last=9", args: argv{"knownLast": "10"}, want: "last=10"},
		{script: "join", name: "earlier tick", before: "last=10", args: argv{"knownLast": "9"}, want: "last=10"},
		{script: "join", name: "later start", before: "last=1,started=9",
			args: argv{"knownLast": "2", "knownStartedMs": "10"}, want: "started=10"},
		{script: "join", name: "earlier start", before: "last=1,started=10",
			args: argv{"knownLast": "2", "knownStartedMs": "9"}, want: "started=10"},
		{script: "join", name: "later pause", before: "last=1,switched=9 resumed",
			args: argv{"knownSwitched": "10 paused", "knownPause": "{}"}, want: "switched=10 paused"},
		{script: "join", name: "earlier pause", before: "last=1,switched=10 resumed",
			args: argv{"knownSwitched": "9 paused", "knownPause": "{}"}, want: "switched=10 resumed"},
		{script: "join", name: "new When after an old tick", before: "last=9,when=daily",
			args: argv{"isFirstJoin": "1"}, want: "last=MS"},
		{script: "control", name: "resuming after an old tick", before: "last=9,pause={}", want: "last=MS"},
	} {
		t.Run(tt.script+"/"+tt.name, func(t *testing.T) {
			c := scriptCase{name: tt.name, before: tt.before, args: tt.args}
			keys, args := c.setUp(t, server, tt.script, "job")

			evalScript(t, server, tt.script, keys, args)

			if got := strings.Split(readJob(t, server, "job"), ","); !slices.Contains(got, tt.want) {
				t.Errorf("got state %q, want it to include %q", got, tt.want)
			}
			c.assertNewKeysExpire(t, server, "job")
		})
	}
}

func TestOutputOffsetsCompareByValue(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const (
		blockSize = "1"
		maxBytes  = "1000000"
		maxRuns   = "1"
		runID     = "9000000000000000" // a start time that hasn't expired
		keepFrom  = "0"
	)
	appendOutput := func(offset, text string) {
		args := []string{blockSize, maxBytes, maxRuns, oneHourMs, "job", runID, keepFrom, offset, text}
		evalScript(t, server, "appendoutput", []string{"output"}, args)
	}

	appendOutput("0", "0123456789")
	appendOutput("9", "9ab") // overlaps the end at 10, so there is no gap that would discard the beginning

	assert.Equal(t, server.Do(t, "HGET", "output", "run job "+runID), "0 12", "the stored range")
}
