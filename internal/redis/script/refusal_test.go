package script_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Redis Software puts ERR before CROSSSLOT: https://redis.io/docs/latest/operate/rs/databases/durability-ha/clustering/
func TestEachPredicateMatchesOnlyItsOwnErrors(t *testing.T) {
	const (
		readOnly   = "ERR Error running script (call to f_1): @user_script:1: @user_script: 1: -READONLY You can't write"
		keyDenied  = "NOPERM No permissions to access a key"
		keysDenied = "NOPERM this user has no permissions to access one of the keys used as arguments"
	)
	tests := map[string]struct {
		matches func(string) bool
		lines   []string
	}{
		"IsCrossSlot": {matches: script.IsCrossSlot, lines: []string{
			"CROSSSLOT Keys in request",
			"ERR CROSSSLOT Keys in request",
		}},
		"IsMoved":         {matches: script.IsMoved, lines: []string{"MOVED 3999 127.0.0.1:6381"}},
		"IsReadOnly":      {matches: script.IsReadOnly, lines: []string{readOnly}},
		"IsNoPrimary":     {matches: script.IsNoPrimary, lines: []string{readOnly, "LOADING Redis is loading"}},
		"IsScriptUnknown": {matches: script.IsScriptUnknown, lines: []string{"ERR NOSCRIPT No matching script"}},
		"NeedsLogin": {matches: script.NeedsLogin, lines: []string{
			"NOAUTH Authentication required.",
			"ERR Protocol error: unauthenticated multibulk length",
		}},
		"Denied": {matches: script.Denied, lines: []string{
			keyDenied,
			keysDenied,
			"NOPERM this user has no permissions to run the 'get' command",
			"NOPERM No permissions to access a channel",
			"ERR ACL failure in script: User u has no permissions to run the 'set' command",
		}},
		"DeniesKey": {matches: script.DeniesKey, lines: []string{keyDenied, keysDenied}},
		"LacksCommand": {matches: script.LacksCommand, lines: []string{
			"ERR unknown command 'wait'",
			"ERR unknown subcommand 'tracking'",
			"ERR Unknown Redis command called from script",
			"ERR This Redis command is not allowed from script",
		}},
	}
	allLines := []string{"", "ERR syntax error", "ERR no such key CROSSSLOT"} // no predicate matches these
	for _, tt := range tests {
		allLines = append(allLines, tt.lines...)
	}

	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			for _, line := range allLines {
				assert.Equal(t, tt.matches(line), slices.Contains(tt.lines, line), line)
			}
		})
	}
}
