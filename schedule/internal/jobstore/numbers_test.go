package jobstore

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Scripts receive numbers as strings, and as a string, "10" sorts before "9".
func TestScriptsCompareNumbersByValue(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, tt := range []struct {
		script, what, before string
		args                 argv
		want                 string // one field of the state afterwards
	}{
		{"claim", "a later tick", "last=9", argv{4: "10"}, "last=10"},
		{"claim", "an earlier tick", "last=10", argv{4: "9"}, "last=10"},
		{"claim", "fewer lost runs than the limit", "lost=8,run=6 tick 20 5 it", argv{5: "leader", 11: "10"}, "lost=9"},
		{"finish", "a later tick", "last=9,run=7 tick 10 5 me", argv{3: "10"}, "last=10"},
		{"finish", "an earlier tick", "last=10,run=7 tick 9 5 me", argv{3: "9"}, "last=10"},
		{"finish", "a later run without a claim", "ended=6 tick 9 ", argv{3: "10", 6: "0"}, "ended=7 tick 10 "},
		{"finish", "an earlier run without a claim", "ended=6 tick 10 ", argv{3: "9", 6: "0"}, "ended=6 tick 10 "},
		{"stop", "a later tick", "last=9,run=7 tick 10 5 me,stoppable=7", argv{2: "10"}, "last=10"},
		{"stop", "an earlier tick", "last=10,run=7 tick 9 5 me,stoppable=7", argv{2: "9"}, "last=10"},
		{"join", "a later tick", "last=9", argv{4: "10"}, "last=10"},
		{"join", "an earlier tick", "last=10", argv{4: "9"}, "last=10"},
		{"join", "a later start", "last=1,started=9", argv{4: "2", 8: "10"}, "started=10"},
		{"join", "an earlier start", "last=1,started=10", argv{4: "2", 8: "9"}, "started=10"},
		{"join", "a later pause", "last=1,switched=9 resumed", argv{9: "10 paused", 10: "{}"}, "switched=10 paused"},
		{"join", "an earlier pause", "last=1,switched=10 resumed", argv{9: "9 paused", 10: "{}"}, "switched=10 resumed"},
		{"join", "a new When after an old tick", "last=9,when=daily", argv{2: "1"}, "last=MS"},
		{"control", "resuming after an old tick", "last=9,pause={}", nil, "last=MS"},
	} {
		t.Run(tt.script+"/"+tt.what, func(t *testing.T) {
			c := scriptCase{what: tt.what, before: tt.before, args: tt.args}
			_, after := c.run(t, server, tt.script, tt.script)
			if !slices.Contains(strings.Split(after, ","), tt.want) {
				t.Errorf("got the state %q, want it to have %q", after, tt.want)
			}
		})
	}
}

func TestOutputOffsetsCompareByValue(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	const blockSize, runID = "1", "9000000000000000" // the ID is a start time that hasn't expired
	appendOutput := func(offset, text string) {
		server.Do(t, "EVAL", loadScript("appendoutput").Source(), "1", "output", blockSize, "1000000", "1", "3600000",
			"job", runID, "0", offset, text)
	}
	appendOutput("0", "0123456789")
	appendOutput("9", "9ab") // overlaps the end at 10, so there is no gap that would discard the beginning
	if got, want := server.Do(t, "HGET", "output", "run job "+runID), "0 12"; got != want {
		t.Errorf("stored range: got %q, want %q", got, want)
	}
}
