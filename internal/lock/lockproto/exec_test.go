package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestExecRunsOnlyUnderAllHolds(t *testing.T) {
	const maxWords = 15
	const headerWords = 3 // EVALSHA, the digest and the number of keys
	s := startRedis(t)
	holds := []lockproto.Hold{s.mustAcquire(mutex("a"), ann), s.mustAcquire(shared("b"), annOf2)}
	exec := func(command string, args ...string) lockproto.ExecReply {
		request := lockproto.Exec{Holds: holds, Command: command, Key: "list", Args: args, MaxWords: maxWords}.Encode()
		assert.LessOrEqual(t, headerWords+len(request.Keys)+len(request.Args), maxWords, command)
		return must(lockproto.ReadExec(s.send(request), len(holds)))
	}

	items := []string{"1:", "", "c", "d"} // too many for maxWords, unless they are packed
	assert.Equal(t, exec("RPUSH", items...), lockproto.ExecReply{Result: int64(len(items))})

	rejected := exec("INCR")
	assert.True(t, rejected.IsRefused, rejected)
	assert.Contains(t, rejected.Refusal, "WRONGTYPE")

	holds[1].Fence++
	assert.Equal(t, exec("DEL"), lockproto.ExecReply{IsLost: true, LostIndex: 1})
	assert.SliceEqual(t, script.Texts(s.Do(t, "LRANGE", "list", "0", "-1")), items)
}
