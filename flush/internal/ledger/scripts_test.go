package ledger

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Scripts receive numbers as strings, and as a string, "10" sorts before "9". Each case runs twice, with $a and $b
// standing for 9 and 10, and then for 10 and 9.
func TestScriptsCompareNumbersByValue(t *testing.T) {
	server := redistest.Start(t)
	for name, tt := range map[string]struct {
		setup             string // commands, separated by semicolons
		script, request   string
		read              string // the command that reads the result, or "" for the script's reply
		ifLess, ifGreater string // the result if $a < $b, and if $a > $b
	}{
		"ack keeps the highest commit": {
			setup:  "SET epoch 1; HSET control commit $a",
			script: "ack", request: "5 epoch dirty versions parked control 1 0 $b",
			read: "HGET control commit", ifLess: "10", ifGreater: "10",
		},
		"advance keeps the highest commit": {
			setup:  "SET epoch 1; HSET control commit $a",
			script: "advance", request: "3 epoch cursors control 1 $b",
			read: "HGET control commit", ifLess: "10", ifGreater: "10",
		},
		"the epoch only increases": {
			setup:  "SET epoch $a",
			script: "epoch", request: "1 epoch $b",
			read: "GET epoch", ifLess: "10", ifGreater: "10",
		},
		"a position behind the expected epoch stays": {
			setup:  "HSET control position $a_1",
			script: "position", request: "1 control $b 1 99 0 '' moved 1",
			read: "HEXISTS control moved", ifLess: "0", ifGreater: "1",
		},
		"a position behind the expected time stays": {
			setup:  "HSET control position 1_$a",
			script: "position", request: "1 control 1 $b 1 0 '' moved 1",
			read: "HEXISTS control moved", ifLess: "0", ifGreater: "1",
		},
		"a later worker's position stays": {
			setup:  "HSET control position $a_1",
			script: "position", request: "1 control 0 0 $b 0 '' moved 1",
			read: "HEXISTS control moved", ifLess: "1", ifGreater: "0",
		},
		"rewind keeps the earlier time": {
			setup:  "HSET cursors k $a-0",
			script: "rewind", request: "1 cursors k $b-0",
			read: "HGET cursors k", ifLess: "9-0", ifGreater: "9-0",
		},
		"rewind keeps the earlier sequence number": {
			setup:  "HSET cursors k 1-$a",
			script: "rewind", request: "1 cursors k 1-$b",
			read: "HGET cursors k", ifLess: "1-9", ifGreater: "1-9",
		},
		"a deferred mark keeps the later time": {
			setup:  "SET epoch 1; ZADD dirty $a k; HSET versions k 7U",
			script: "put_marks_aside", request: "4 epoch dirty versions held 1 k 7U $b",
			read: "ZSCORE held k", ifLess: "10", ifGreater: "10",
		},
		"oldest counts the marks up to its cutoff": {
			setup:  "ZADD dirty $a k",
			script: "oldest", request: "2 clock dirty $b 1",
			ifLess: "[10 [1 [k 9]]]", ifGreater: "[9 [0 []]]",
		},
		"take trims up to the slowest consumer group": {
			setup: "XADD k 9-1 n 1; XADD k 10-1 n 1; XGROUP CREATE k lockkeeper 10-1;" +
				"XGROUP CREATE k x $a-0; XGROUP CREATE k y $b-0; HSET parcels ids newest",
			script: "take", request: "2 parcels k newest next stream 10 1000 ''",
			read: "XLEN k", ifLess: "2", ifGreater: "2",
		},
		"untaken skips what either consumer group has processed": {
			setup: "XADD k 1-10 n 1; XADD k 1-11 n 1; XGROUP CREATE k lockkeeper 1-$a;" +
				"XGROUP CREATE k former 1-$b; XGROUP CREATECONSUMER k former c",
			script: "untaken", request: "1 k former '' 10 1000",
			ifLess: "[  [4:1-111:n1:1]]", ifGreater: "[  [4:1-111:n1:1]]",
		},
	} {
		for _, order := range []struct{ a, b, want string }{{"9", "10", tt.ifLess}, {"10", "9", tt.ifGreater}} {
			t.Run(name+"/"+order.a+" and "+order.b, func(t *testing.T) {
				// Within an argument, _ is a space, and '' is the empty string.
				values := strings.NewReplacer("$a", order.a, "$b", order.b, "_", " ", "''", "")
				split := func(command string) (args []string) {
					for arg := range strings.FieldsSeq(command) {
						args = append(args, values.Replace(arg))
					}
					return args
				}

				server.Do(t, "FLUSHDB")
				for command := range strings.SplitSeq(tt.setup, ";") {
					server.Do(t, split(command)...)
				}
				result := server.Do(t, append([]string{"EVAL", loadScript(tt.script).Source()}, split(tt.request)...)...)
				if tt.read != "" {
					result = server.Do(t, split(tt.read)...)
				}
				assert.Equal(t, fmt.Sprint(result), order.want)
			})
		}
	}
}

// A request can arrive after its worker was replaced, or after the state that it read has changed. Each case sends a
// stale value in place of the question mark, and then the current one.
func TestStaleRequestsChangeNothing(t *testing.T) {
	server := redistest.Start(t)
	for name, tt := range map[string]struct{ script, request, stale, current, read string }{
		"advance checks the epoch": {
			script: "advance", request: "3 epoch cursors control ? 1 k 5-0 6-0",
			stale: "1", current: "2", read: "HGETALL cursors",
		},
		"advance checks the cursor": {
			script: "advance", request: "3 epoch cursors control 2 1 k ? 6-0",
			stale: "4-0", current: "5-0", read: "HGETALL cursors",
		},
		"written checks the epoch": {
			script: "written", request: "5 dirty versions clock digests epoch ? k 7U gone",
			stale: "1", current: "2", read: "HGETALL digests",
		},
		"written checks the version": {
			script: "written", request: "5 dirty versions clock digests epoch 2 k ? gone",
			stale: "6U", current: "7U", read: "HGETALL digests",
		},
		"put_marks_aside checks the epoch": {
			script: "put_marks_aside", request: "4 epoch dirty versions held ? k 7U 0",
			stale: "1", current: "2", read: "ZCARD dirty",
		},
		"put_marks_aside checks the version": {
			script: "put_marks_aside", request: "4 epoch dirty versions held 2 k ? 0",
			stale: "6U", current: "7U", read: "ZCARD dirty",
		},
		"take checks the newest batch": {
			script: "take", request: "2 parcels k ? next string 10 1000",
			stale: "older", current: "newest", read: "EXISTS k",
		},
	} {
		t.Run(name, func(t *testing.T) {
			do := func(command string) string { return fmt.Sprint(server.Do(t, strings.Fields(command)...)) }
			send := func(value string) {
				args := strings.Fields(strings.Replace(tt.request, "?", value, 1))
				server.Do(t, append([]string{"EVAL", loadScript(tt.script).Source()}, args...)...)
			}
			do("FLUSHDB")
			do("MSET epoch 2 k 1")
			do("ZADD dirty 1 k")
			do("HSET versions k 7U")
			do("HSET cursors k 5-0")
			do("HSET digests k abc")
			server.Do(t, "HSET", "parcels", "ids", "older newest")
			before := do(tt.read)

			send(tt.stale)
			assert.Equal(t, do(tt.read), before, "the stale request must change nothing")

			send(tt.current)
			assert.NotEqual(t, do(tt.read), before, "the current request must take effect")
		})
	}
}
