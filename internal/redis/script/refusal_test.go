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
	fromReplica := []string{
		readOnly,
		"READONLY You can't write against a read only replica.",
		"ERR READONLY You can't write against a read only instance",
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
		"REDIRECT 127.0.0.1:6380",
	}
	tests := map[string]struct {
		matches func(string) bool
		lines   []string
	}{
		"IsCrossSlot": {matches: script.IsCrossSlot, lines: []string{
			"CROSSSLOT Keys in request",
			"ERR CROSSSLOT Keys in request",
		}},
		"IsMoved":       {matches: script.IsMoved, lines: []string{"MOVED 3999 127.0.0.1:6381"}},
		"IsFromReplica": {matches: script.IsFromReplica, lines: fromReplica},
		"IsNoPrimary": {matches: script.IsNoPrimary, lines: append([]string{
			"LOADING Redis is loading",
			"ERR WAIT cannot be used with replica instances.",
		}, fromReplica...)},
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
