package batch_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

const commentTable = "comment (entry varchar(20) PRIMARY KEY, post bigint"

func commentStream() flush.Mapping {
	return flush.Mapping{
		Keys: "comments", Source: flush.Streams, Table: "comment",
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "post", Type: flush.Int64}},
	}
}

// XADD only requires an ID above the stream's last one (https://redis.io/docs/latest/commands/xadd/). Once Redis has
// lost writes, a new entry can therefore get a lower ID than one that the worker has already written.
func TestRollbackBehindADeferredStreamEntry(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		serverArgs []string
		lastSave   []any // a restart loses the writes after this command
		hasPlayers bool  // a restore halts the job only if it could revert rows
	}{
		"a power cut": {
			serverArgs: []string{"--appendonly", "yes", "--appendfsync", "always"},
			lastSave:   []any{"CONFIG", "SET", "appendonly", "no"},
		},
		"a restore":                    {lastSave: []any{"SAVE"}},
		"a restore that halts the job": {lastSave: []any{"SAVE"}, hasPlayers: true},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.Args(tc.serverArgs...))
			mappings := []flush.Mapping{commentStream()}
			if tc.hasPlayers {
				mappings = append(mappings, flushtest.Players())
			}
			w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), mappings...)
			w.CreateChildren(commentTable)
			session := w.NewSession()
			addComment := func(id string, post int) {
				w.Do("XADD", "comments", id, "post", post)
				w.Do("SADD", w.Keys().Changed, "comments")
			}

			addComment("1-1", 1)
			w.RunPassWith(session)
			// The reread then has to get through several batches before it reaches the deferred entry.
			w.DoMany(2*source.MaxEntries, func(i int) []any { return []any{"XADD", "comments", fmt.Sprint("1-", i+2), "post", 1} })
			w.Do(tc.lastSave...)
			addComment("8-1", 3) // deferred, because there is no post 3
			addComment("9-1", 1)
			w.PassUntilIdle(session)

			server.Restart()
			addComment("2-1", 2)
			if tc.hasPlayers {
				w.RequireHalted(session)
				w.AcceptEmpty()
			}
			w.Exec("INSERT INTO post VALUES (3)")
			w.PassUntilFlushed(session)
			w.AssertRows("SELECT entry FROM comment WHERE entry NOT LIKE '1-%' ORDER BY entry", "2-1;8-1;9-1")
		})
	}
}

// startWithDeferredComment starts a Redis that keeps every write across a restart, and adds a comment without a post.
func startWithDeferredComment(t *testing.T) (*redistest.Server, *flushtest.Env, *flush.Session) {
	t.Helper()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), commentStream())
	w.CreateChildren(commentTable)
	session := w.NewSession()
	w.Do("XADD", "comments", "1-1", "post", 3) // deferred, because there is no post 3
	return server, w, session
}

// The worker advances its position before it acknowledges a batch, so it can't detect the loss of just that
// acknowledgment.
func TestLostRecordOfAParkedStreamEntry(t *testing.T) {
	t.Parallel()
	server, w, session := startWithDeferredComment(t)
	w.Do("XADD", "comments", "2-1", "post", "not a number")
	w.Do("SADD", w.Keys().Changed, "comments")
	w.RunPassWith(session)
	w.AssertReply("1", "HLEN", w.Keys().Parked)

	w.Do("DEL", w.Keys().Parked) // stands for the lost write
	server.Restart()
	w.Exec("INSERT INTO post VALUES (3)")
	w.Do("PING") // reconnects
	w.PassUntilFlushed(session)

	w.AssertLosses()
	w.AssertRows("SELECT entry FROM comment", "1-1")
	w.AssertReply("[comments entry 2-1]", "HKEYS", w.Keys().Parked)
}

func TestRestartWithoutLossWritesNoStreamEntryAgain(t *testing.T) {
	t.Parallel()
	server, w, session := startWithDeferredComment(t)
	w.Do("XADD", "comments", "2-1", "post", 1)
	w.Do("SADD", w.Keys().Changed, "comments")
	w.RunPassWith(session)
	w.AssertRows("SELECT entry FROM comment", "2-1")

	w.Exec("DELETE FROM comment", "INSERT INTO post VALUES (3)")
	server.Restart()
	w.Do("PING") // reconnects
	w.PassUntilFlushed(session)

	w.AssertRows("SELECT entry FROM comment", "1-1")
}
