package script_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Redis Software puts ERR before CROSSSLOT: https://redis.io/docs/latest/operate/rs/databases/durability-ha/clustering/
func TestKindsOfRefusals(t *testing.T) {
	kinds := map[string]func(string) bool{
		"slots": script.IsCrossSlot, "moved": script.IsMoved, "replica": script.IsReadOnly, "no primary": script.IsNoPrimary,
		"script": script.IsScriptUnknown, "login": script.NeedsLogin, "right": script.Denied, "key": script.DeniesKey, "command": script.LacksCommand,
	}
	for line, want := range map[string][]string{
		"":                                  nil,
		"ERR syntax error":                  nil,
		"ERR no such key CROSSSLOT":         nil,
		"CROSSSLOT Keys in request":         {"slots"},
		"ERR CROSSSLOT Keys in request":     {"slots"},
		"MOVED 3999 127.0.0.1:6381":         {"moved"},
		"ERR NOSCRIPT No matching script":   {"script"},
		"LOADING Redis is loading":          {"no primary"},
		"NOAUTH Authentication required.":   {"login"},
		"ERR unknown command 'wait'":        {"command"},
		"ERR unknown subcommand 'tracking'": {"command"},
		"ERR Error running script (call to f_1): @user_script:1: @user_script: 1: -READONLY You can't write": {"replica", "no primary"},
		"ERR Protocol error: unauthenticated multibulk length":                                               {"login"},
		"ERR Unknown Redis command called from script":                                                       {"command"},
		"ERR This Redis command is not allowed from script":                                                  {"command"},
		"NOPERM this user has no permissions to run the 'get' command":                                       {"right"},
		"NOPERM No permissions to access a channel":                                                          {"right"},
		"NOPERM No permissions to access a key":                                                              {"right", "key"},
		"NOPERM this user has no permissions to access one of the keys used as arguments":                    {"right", "key"},
		"ERR ACL failure in script: User u has no permissions to run the 'set' command":                      {"right"},
	} {
		for kind, recognises := range kinds {
			got := recognises(line)
			assert.Equal(t, got, slices.Contains(want, kind), line, kind)
		}
	}
}
