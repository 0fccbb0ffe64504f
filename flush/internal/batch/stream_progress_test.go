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
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), mappings...)
			env.CreateChildren(commentTable)
			session := env.NewSession()
			addComment := func(id string, post int) {
				env.Do("XADD", "comments", id, "post", post)
				env.Do("SADD", env.Keys().Changed, "comments")
			}

			addComment("1-1", 1)
			env.RunPassWith(session)
			// The reread then has to get through several batches before it reaches the deferred entry.
			env.DoMany(2*source.MaxEntries, func(i int) []any {
				return []any{"XADD", "comments", fmt.Sprint("1-", i+2), "post", 1}
			})
			env.Do(tc.lastSave...)
			addComment("8-1", 3) // deferred, because there is no post 3
			addComment("9-1", 1)
			env.PassUntilIdle(session)

			server.Restart()
			addComment("2-1", 2)
			if tc.hasPlayers {
				env.RequireHalted(session)
				env.AcceptEmpty()
			}
			env.Exec("INSERT INTO post VALUES (3)")
			env.PassUntilFlushed(session)
			env.AssertRows("SELECT entry FROM comment WHERE entry NOT LIKE '1-%' ORDER BY entry", "2-1;8-1;9-1")
		})
	}
}

// startWithDeferredComment starts a Redis that keeps every write across a restart, and adds a comment without a post.
func startWithDeferredComment(t *testing.T) (*redistest.Server, *flushtest.Env, *flush.Session) {
	t.Helper()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), commentStream())
	env.CreateChildren(commentTable)
	session := env.NewSession()
	env.Do("XADD", "comments", "1-1", "post", 3) // deferred, because there is no post 3
	return server, env, session
}

// The worker advances its position before it acknowledges a batch, so it can't detect the loss of just that
// acknowledgment.
func TestLostRecordOfAParkedStreamEntry(t *testing.T) {
	t.Parallel()
	server, env, session := startWithDeferredComment(t)
	env.Do("XADD", "comments", "2-1", "post", "not a number")
	env.Do("SADD", env.Keys().Changed, "comments")
	env.RunPassWith(session)
	env.AssertReply("1", "HLEN", env.Keys().Parked)

	env.Do("DEL", env.Keys().Parked) // stands for the lost write
	server.Restart()
	env.Exec("INSERT INTO post VALUES (3)")
	env.Do("PING") // reconnects
	env.PassUntilFlushed(session)

	env.AssertLosses()
	env.AssertRows("SELECT entry FROM comment", "1-1")
	env.AssertReply("[comments entry 2-1]", "HKEYS", env.Keys().Parked)
}

func TestRestartWithoutLossWritesNoStreamEntryAgain(t *testing.T) {
	t.Parallel()
	server, env, session := startWithDeferredComment(t)
	env.Do("XADD", "comments", "2-1", "post", 1)
	env.Do("SADD", env.Keys().Changed, "comments")
	env.RunPassWith(session)
	env.AssertRows("SELECT entry FROM comment", "2-1")

	env.Exec("DELETE FROM comment", "INSERT INTO post VALUES (3)")
	server.Restart()
	env.Do("PING") // reconnects
	env.PassUntilFlushed(session)

	env.AssertRows("SELECT entry FROM comment", "1-1")
}
