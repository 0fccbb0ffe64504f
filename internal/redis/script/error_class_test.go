package script_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// scriptFailed is how Redis 6.2 begins the error of a command that a script ran with redis.call.
const scriptFailed = "ERR Error running script (call to f_1b3): "

func TestTrimScriptPrefix(t *testing.T) {
	for name, tt := range map[string]struct{ line, want string }{
		"no prefix": {line: "READONLY You can't write", want: "READONLY You can't write"},
		"redis.call": {
			line: scriptFailed + "@user_script:34: @user_script: 34: -NOREPLICAS Not enough",
			want: "NOREPLICAS Not enough",
		},
		"redis.pcall": {line: "@user_script: 14: The user can't", want: "The user can't"},
		"empty":       {},
	} {
		t.Run(name, func(t *testing.T) { assert.Equal(t, script.TrimScriptPrefix(tt.line), tt.want) })
	}
}

// The errors have the servers' original text.
func TestClassify(t *testing.T) {
	const (
		readOnly   = "READONLY You can't write against a read only replica."
		noReplicas = "NOREPLICAS Not enough good replicas to write."
		wrongType  = "WRONGTYPE Operation against a key holding the wrong kind of value"
		aclDenied  = "The user executing the script can't run this command or subcommand"
	)
	type reply struct{ code, line string }

	for name, tt := range map[string]struct {
		class    script.Class
		noEffect bool
		replies  []reply
	}{
		"transient": {class: script.Transient, noEffect: true, replies: []reply{
			{"LOADING", "LOADING Redis is loading the dataset in memory"},
			{"BUSY", "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."},
			{"READONLY", readOnly},
			{"MASTERDOWN", "MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'."},
			{"NOREPLICAS", noReplicas},
			{"MISCONF", "MISCONF Redis is configured to save RDB snapshots, " +
				"but it's currently unable to persist to disk."},
			{"OOM", "OOM command not allowed when used memory > 'maxmemory'."},
			{"CLUSTERDOWN", "CLUSTERDOWN The cluster is down"},
			{"TRYAGAIN", "TRYAGAIN Multiple keys request during rehashing of slot"},
			{"MOVED", "MOVED 3999 127.0.0.1:6381"},
			{"ASK", "ASK 3999 127.0.0.1:6381"},
			// https://github.com/valkey-io/valkey/blob/8.0.1/src/server.c
			{"REDIRECT", "REDIRECT 127.0.0.1:6381"},
			{"NOSCRIPT", "NOSCRIPT No matching script. Please use EVAL."},
			{"ERR", "ERR max number of clients reached"},
			// Redis 6.2, after redis.call and after redis.pcall. It rejects only the first write of a script:
			// https://github.com/redis/redis/blob/6.2.16/src/scripting.c
			{"NOREPLICAS", scriptFailed + "@user_script:34: @user_script: 34: -" + noReplicas},
			{"READONLY", "@user_script: 34: -" + readOnly},
		}},
		"rejected before the script runs": {class: script.Refused, noEffect: true, replies: []reply{
			{"NOAUTH", "NOAUTH Authentication required."},
			{"ERR", "ERR Protocol error: unauthenticated multibulk length"},
			{"WRONGPASS", "WRONGPASS invalid username-password pair or user is disabled."},
			{"DENIED", "DENIED Redis is running in protected mode"},
			{"CROSSSLOT", "CROSSSLOT Keys in request don't hash to the same slot"},
		}},
		"rejected, possibly after a write": {class: script.Refused, replies: []reply{
			{"NOPERM", "NOPERM this user has no permissions to run the 'publish' command"},
			{"WRONGTYPE", wrongType},
			{"ERR", "ERR user_script:3: Script attempted to access nonexistent global variable 'x'"},
			{"WHATEVER", "WHATEVER comes next"},
			{"", ""},
			// Redis 6.2
			{"WRONGTYPE", scriptFailed + "@user_script:37: " + wrongType},
			{"ERR", scriptFailed + "@user_script:4: @user_script: 4: " + aclDenied},
			{"ERR", "@user_script: 14: " + aclDenied},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			for _, reply := range tt.replies {
				assert.Equal(t, script.Code(reply.line), reply.code, reply.line)
				assert.Equal(t, script.Classify(reply.code, reply.line), tt.class, reply.line)
				assert.Equal(t, script.NoEffect(reply.code, reply.line), tt.noEffect, reply.line)
			}
		})
	}
}
