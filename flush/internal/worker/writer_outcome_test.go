package worker_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestTimestampInWrongUnitIsStoredWithOneWarning(t *testing.T) {
	m := flushtest.Players()
	m.Columns = []flush.Column{{Name: "seen", Type: "timestamp(ms)"}, {Name: "made", Type: "timestamp(ms)"}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	var log strings.Builder
	env.Config.Logger = slog.New(slog.NewTextHandler(&log, nil))
	for i := range 3 {
		env.SetMarked(fmt.Sprint("player:", i), "seen", "1704164645", "made", "1704164645000")
	}

	env.RunPass()

	env.AssertRows("SELECT DISTINCT seen, made FROM player", "1970-01-20T17:22:44.645000Z 2024-01-02T03:04:05.000000Z")
	logged := log.String()
	assert.Equal(t, strings.Count(logged, "likely=timestamp(s)"), 1, logged)
	assert.Contains(t, logged, "column=seen")
	assert.NotContains(t, logged, "column=made")
}

// A plain mirror writes NULL and warns once. Other mappings park the key.
func TestMissingFieldWithSimilarNameWarnsOrParks(t *testing.T) {
	t.Parallel()
	document, stream, named := flushtest.Players(), flushtest.Players(), flushtest.Players()
	document.Keys, document.Table, document.Source = "document:{id}", "document", flush.Documents
	stream.Keys, stream.Table, stream.Source = "stream:{id}", "stream", flush.Streams
	stream.Columns = append(stream.Columns, flush.Column{Name: "entry", Field: "id", Type: flush.Text})
	named.Keys, named.Table, named.Name = "named:{id}", "named", "named"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players(), document, stream, named)
	var log bytes.Buffer
	engine := env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })

	for _, id := range []string{"1", "2"} { // in two terms
		env.SetMarked("player:"+id, "points", "1", "payload", `{"user": {"name": "Cid"}}`)
		env.SetMarked("player:1"+id, "name", "Bob", "Points", "1")
		env.DoMarked("document:"+id, "SET", `{"points": 5, "data": {"items": [{"name": "socks"}]}}`)
		env.DoMarked("stream:"+id, "XADD", "1-1", "points", "7", "NAME", "Dan")
		env.SetMarked("named:"+id, "name", "Bob", "Points", "1")
		env.AssertStats(env.RunPassWith(env.Begin(engine)), flush.Stats{Keys: 5, Upserts: 4, Parked: 1})
	}
	env.DoMarked("document:3", "SET", `["com.example.Player", {"points": 1}]`)
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Parked: 1})

	env.AssertRows(flushtest.SelectPlayers, "1 - 1;2 - 1;11 Bob -;12 Bob -")
	env.AssertRows("SELECT name, score FROM document UNION ALL SELECT name, score FROM stream", "- 5;- 5;- 7;- 7")
	env.AssertParked("named:1", "Points")
	assert.Equal(t, strings.Count(log.String(), "similar name"), 4, "one warning per column", log.String())

	found, err := engine.Verify(t.Context(), env.Sink, flush.VerifyOptions{Table: "player"})
	require.NoError(t, err)
	assert.Equal(t, found[0].Same, 4)
}

func TestDropLimitCountsPartlyCommittedBatch(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewCounts()
	m.NoRow = flush.NoRowDrop
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	dropped := 0
	env.Config.Trace.Transaction = func(tx flush.TransactionTrace) {
		if n := tx.Tables["post"].Dropped; tx.Err == nil && n > 0 {
			dropped += n
			interrupt()
		}
	}
	viewMissingPost := func(i int) []any { return []any{"HINCRBY", "views", fmt.Sprint("post_", 100+i), 1} }
	s := env.NewSession()

	env.DoMany(parkAllowance/2, viewMissingPost)
	env.Do("HINCRBY", "views", "post_1", 1_000_000) // violates a constraint, which splits the batch
	_, err := s.Pass(ctx)
	require.Error(t, err, "the pass must be interrupted")
	env.PassUntilIdle(s)
	env.DoMany(parkAllowance/2+1, viewMissingPost)
	env.PassUntilIdle(s)

	assert.LessOrEqual(t, dropped, parkAllowance, "the mapping has never found a row")
}
