package worker_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func chatStreams() flush.Mapping {
	return flush.Mapping{
		Keys: "chat:{chat}", Source: flush.Streams, Follow: true, Table: "line", Create: true,
		Key: flushtest.Columns("chat int64"), Columns: flushtest.Columns("id text", "body text"),
	}
}

func TestCursorsOfMissingStreamsAreRemoved(t *testing.T) {
	t.Parallel()
	const expired = 600 // more than one page
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.DoMany(expired, func(i int) []any { return []any{"XADD", fmt.Sprint("chat:", i), "1-1", "body", "hi"} })
		env.Do("XADD", "chat:9999", "7-1", "body", "hi")
		env.RunPass()
		env.AssertReply(fmt.Sprint(expired+1), "HLEN", env.Keys().Cursors)

		env.DoMany(expired, func(i int) []any { return []any{"EXPIRE", fmt.Sprint("chat:", i), 0} })
		env.RunPass()
		env.RunPass() // on a slow host, one pass has time for only one page

		env.AssertReply("1", "HLEN", env.Keys().Cursors)
		env.AssertReply("7-1", "HGET", env.Keys().Cursors, "chat:9999")
		env.AssertRows("SELECT count(*) FROM line", fmt.Sprint(expired+1))
	}, chatStreams())
}

func TestIdleWorkerOnlySamplesLiveStreams(t *testing.T) {
	t.Parallel()
	const streams = 300
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), chatStreams())
	env.DoMany(streams, func(i int) []any { return []any{"XADD", fmt.Sprint("chat:", i), "1-1", "body", "hi"} })
	env.RunPass()
	worker := newStepper(env, env.NewSession())
	server.ResetStats(t)

	worker.passUntilNoBacklog()

	if got := server.Commands(t)["exists"]; got >= streams/2 {
		t.Errorf("an idle pass ran EXISTS %d times, want far fewer than the %d streams", got, streams)
	}
}
