package lockproto_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestExecRunsOnlyUnderAllHolds(t *testing.T) {
	s := start(t)
	holds := []lockproto.Hold{s.take(mutex("a"), ann), s.take(shared("b"), annOf2)}
	exec := func(command string, args ...string) lockproto.ExecReply {
		request := lockproto.Exec{Holds: holds, Command: command, Key: "list", Args: args, MaxWords: 15}.Encode()
		assert.LessOrEqual(t, 3+len(request.Keys)+len(request.Args), 15)
		return must(lockproto.ReadExec(s.send(request), len(holds)))
	}
	want(t, "a long command", exec("RPUSH", "1:", "", "c", "d"), lockproto.ExecReply{Result: int64(4)})
	if reply := exec("INCR"); !reply.IsRefused || !strings.Contains(reply.Refusal, "WRONGTYPE") {
		t.Errorf("INCR of a list: %+v", reply)
	}
	holds[1].Fence++
	want(t, "another fence", exec("DEL"), lockproto.ExecReply{IsLost: true, LostIndex: 1})
	want(t, "the list", script.Texts(s.Do(t, "LRANGE", "list", "0", "-1")), []string{"1:", "", "c", "d"})
}
