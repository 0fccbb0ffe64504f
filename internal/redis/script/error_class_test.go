package script_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOfCommand(t *testing.T) {
	for _, tt := range [][2]string{
		{"READONLY You can't write", "READONLY You can't write"},
		{"ERR Error running script (call to f_1b3): @user_script:34: @user_script: 34: -NOREPLICAS Not enough", "NOREPLICAS Not enough"},
		{"@user_script: 14: The user can't", "The user can't"},
		{"", ""},
	} {
		if got := script.TrimScriptPrefix(tt[0]); got != tt[1] {
			t.Errorf("%q: got %q, want %q", tt[0], got, tt[1])
		}
	}
}

// The server's errors, with their original text.
func TestClassify(t *testing.T) {
	for _, tt := range []struct {
		code, line string
		class      script.Class
		noEffect   bool
	}{
		{"LOADING", "LOADING Redis is loading the dataset in memory", script.Transient, true},
		{"BUSY", "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.", script.Transient, true},
		{"READONLY", "READONLY You can't write against a read only replica.", script.Transient, true},
		{"MASTERDOWN", "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.", script.Transient, true},
		{"NOREPLICAS", "NOREPLICAS Not enough good replicas to write.", script.Transient, true},
		{"MISCONF", "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.", script.Transient, true},
		{"OOM", "OOM command not allowed when used memory > 'maxmemory'.", script.Transient, true},
		{"CLUSTERDOWN", "CLUSTERDOWN The cluster is down", script.Transient, true},
		{"TRYAGAIN", "TRYAGAIN Multiple keys request during rehashing of slot", script.Transient, true},
		{"MOVED", "MOVED 3999 127.0.0.1:6381", script.Transient, true},
		{"ASK", "ASK 3999 127.0.0.1:6381", script.Transient, true},
		// https://github.com/valkey-io/valkey/blob/8.0.1/src/server.c
		{"REDIRECT", "REDIRECT 127.0.0.1:6381", script.Transient, true},
		{"NOSCRIPT", "NOSCRIPT No matching script. Please use EVAL.", script.Transient, true},
		{"ERR", "ERR max number of clients reached", script.Transient, true},
		{"NOAUTH", "NOAUTH Authentication required.", script.Refused, true},
		{"ERR", "ERR Protocol error: unauthenticated multibulk length", script.Refused, true},
		{"WRONGPASS", "WRONGPASS invalid username-password pair or user is disabled.", script.Refused, true},
		{"DENIED", "DENIED Redis is running in protected mode", script.Refused, true},
		{"CROSSSLOT", "CROSSSLOT Keys in request don't hash to the same slot", script.Refused, true},
		// Redis 6.2 about a command in a script, after redis.call and after redis.pcall. It refuses
		// only the first write of a script: https://github.com/redis/redis/blob/6.2.16/src/scripting.c
		{"NOREPLICAS", "ERR Error running script (call to f_1b3): @user_script:34: @user_script: 34: -NOREPLICAS Not enough good replicas to write.", script.Transient, true},
		{"READONLY", "@user_script: 34: -READONLY You can't write against a read only replica.", script.Transient, true},
		{"WRONGTYPE", "ERR Error running script (call to f_1b3): @user_script:37: WRONGTYPE Operation against a key holding the wrong kind of value", script.Refused, false},
		{"ERR", "ERR Error running script (call to f_1b3): @user_script:4: @user_script: 4: The user executing the script can't run this command or subcommand", script.Refused, false},
		{"ERR", "@user_script: 14: The user executing the script can't run this command or subcommand", script.Refused, false},
		// These may come from a script's second command.
		{"NOPERM", "NOPERM this user has no permissions to run the 'publish' command", script.Refused, false},
		{"WRONGTYPE", "WRONGTYPE Operation against a key holding the wrong kind of value", script.Refused, false},
		{"ERR", "ERR user_script:3: Script attempted to access nonexistent global variable 'x'", script.Refused, false},
		{"WHATEVER", "WHATEVER comes next", script.Refused, false},
		{"", "", script.Refused, false},
	} {
		assert.Equal(t, script.Code(tt.line), tt.code, tt.line)
		assert.Equal(t, script.Classify(tt.code, tt.line), tt.class, tt.line)
		assert.Equal(t, script.NoEffect(tt.code, tt.line), tt.noEffect, tt.line)
	}
}
