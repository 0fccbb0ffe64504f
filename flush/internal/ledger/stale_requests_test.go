package ledger

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

// A request can arrive after its worker was replaced, or after the state that it read has changed. Each case sends a
// stale value in place of the question mark, and then the current one.
func TestStaleRequestsChangeNothing(t *testing.T) {
	server := redistest.Start(t)
	do := func(command string) string { return fmt.Sprint(server.Do(t, strings.Fields(command)...)) }
	for _, tt := range []struct{ script, request, stale, current, read string }{
		{"advance", "3 epoch cursors control ? 1 k 5-0 6-0", "1", "2", "HGETALL cursors"},
		{"advance", "3 epoch cursors control 2 1 k ? 6-0", "4-0", "5-0", "HGETALL cursors"},
		{"written", "5 dirty versions clock digests epoch ? k 7U gone", "1", "2", "HGETALL digests"},
		{"written", "5 dirty versions clock digests epoch 2 k ? gone", "6U", "7U", "HGETALL digests"},
		{"put_marks_aside", "4 epoch dirty versions held ? k 7U 0", "1", "2", "ZCARD dirty"},
		{"put_marks_aside", "4 epoch dirty versions held 2 k ? 0", "6U", "7U", "ZCARD dirty"},
		{"take", "2 parcels k ? next string 10 1000", "older", "newest", "EXISTS k"},
	} {
		for _, command := range []string{"FLUSHDB", "MSET epoch 2 k 1", "ZADD dirty 1 k", "HSET versions k 7U", "HSET cursors k 5-0", "HSET digests k abc"} {
			do(command)
		}
		server.Do(t, "HSET", "parcels", "ids", "older newest")
		before := do(tt.read)
		for _, value := range []string{tt.stale, tt.current} {
			args := strings.Fields(strings.Replace(tt.request, "?", value, 1))
			server.Do(t, append([]string{"EVAL", loadScript(tt.script).Source()}, args...)...)
			if changed, want := do(tt.read) != before, value == tt.current; changed != want {
				t.Errorf("%s %v: changed is %t, want %t", tt.script, args, changed, want)
			}
		}
	}
}
