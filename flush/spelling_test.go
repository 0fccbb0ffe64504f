package flush_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestKeysWithAllFieldsInAnotherSpellingAreParked(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann", "points", "30")
		w.Pass()
		w.Do("DEL", "player:1")
		w.SetMarked("player:1", `"name"`, `"Ann"`, `"points"`, "31")
		w.SetMarked("player:4", "nickname", "D", "last_name", "E")
		w.DoMarked("events:1", "XADD", "1-1", `"what"`, `"came"`)
		w.WantStats(w.Pass(), flush.Stats{Keys: 3, Upserts: 1, Parked: 2})
		w.WantRows(flushtest.SelectPlayers, "1 Ann 30;4 - -")
		for key, found := range map[string]string{
			"player:1": `\\\"name\\\"`, "events:1 entry 1-1": `\\\"what\\\"`,
		} {
			w.WantParked(key, found)
		}
	}, flushtest.AllSources()...)
	t.Run("without the right to HKEYS", func(t *testing.T) {
		w, s := flushtest.NewWorldWithAnn(t)
		w.Do("ACL", "SETUSER", "default", "-hkeys")
		w.SetMarked("player:2", "Name", "Bob")
		w.SetMarked("player:3", "NAME", "Cid")
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Parked: 2})
	})
}

// TestOptionalFieldWithANamesake: a plain mirror writes NULL and warns once. Other mappings park the key.
func TestOptionalFieldWithANamesake(t *testing.T) {
	t.Parallel()
	document, stream, named := flushtest.Players(), flushtest.Players(), flushtest.Players()
	document.Keys, document.Table, document.Source = "document:{id}", "document", flush.Documents
	stream.Keys, stream.Table, stream.Source = "stream:{id}", "stream", flush.Streams
	stream.Columns = append(stream.Columns, flush.Column{Name: "entry", Field: "id", Type: flush.Text})
	named.Keys, named.Table, named.Name = "named:{id}", "named", "named"
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.Players(), document, stream, named)
	var log bytes.Buffer
	engine := w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	for _, id := range []string{"1", "2"} { // in two terms
		w.SetMarked("player:"+id, "points", "1", "payload", `{"user": {"name": "Cid"}}`)
		w.SetMarked("player:1"+id, "name", "Bob", "Points", "1")
		w.DoMarked("document:"+id, "SET", `{"points": 5, "data": {"items": [{"name": "socks"}]}}`)
		w.DoMarked("stream:"+id, "XADD", "1-1", "points", "7", "NAME", "Dan")
		w.SetMarked("named:"+id, "name", "Bob", "Points", "1")
		w.WantStats(w.PassOf(w.Begin(engine)), flush.Stats{Keys: 5, Upserts: 4, Parked: 1})
	}
	w.DoMarked("document:3", "SET", `["com.example.Player", {"points": 1}]`)
	w.WantStats(w.Pass(), flush.Stats{Keys: 1, Parked: 1})
	w.WantRows(flushtest.SelectPlayers, "1 - 1;2 - 1;11 Bob -;12 Bob -")
	w.WantRows("SELECT name, score FROM document UNION ALL SELECT name, score FROM stream", "- 5;- 5;- 7;- 7")
	w.WantParked("named:1", "Points")
	if n := strings.Count(log.String(), "similar name"); n != 4 {
		t.Errorf("%d warnings about 4 columns:\n%s", n, &log)
	}
	found, err := engine.Verify(t.Context(), w.Sink, flush.VerifyOptions{Table: "player"})
	if err != nil || found[0].Same != 4 {
		t.Errorf("verify: %+v, %v", found, err)
	}
}
