package flush_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// The first acknowledgement arrives only after the next pass has read a newer value.
func TestScanAfterALateAcknowledgement(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.ScannedPlayers())
	conn := &lateAck{Tap: flushtest.NewTap(w)}
	s := w.Begin(w.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.SetMarked("player:1", "points", "1")
	if _, err := s.Pass(t.Context()); err == nil {
		t.Fatal("the acknowledgement was not held up")
	}
	w.Do("HSET", "player:1", "points", 2)
	w.PassOf(s)
	w.Do("HSET", "player:1", "points", 1)
	w.ScanAndPass(s)
	w.WantRows(flushtest.SelectPlayers, "1 Ann 1")
}

// The acknowledgement that parks an entry arrives only while the next pass writes that entry.
func TestEntryThatIsParkedLate(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.AllSources()...)
	conn := &lateAck{Tap: flushtest.NewTap(w)}
	s := w.Begin(w.NewEngine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.Exec("CREATE TRIGGER closed BEFORE INSERT ON event BEGIN SELECT RAISE(ABORT, 'closed'); END")
	w.DoMarked("events:1", "XADD", "1-1", "what", "came")
	if _, err := s.Pass(t.Context()); err == nil {
		t.Fatal("the acknowledgement was not held up")
	}
	w.Exec("DROP TRIGGER closed")
	w.PassOf(s)
	w.WantRows("SELECT what FROM event", "came")
	w.WantDirtyAndParked(0, 0)
}

// A lateAck fails the first acknowledgement, and sends it when arrive is called.
type lateAck struct {
	*flushtest.Tap
	send func()
}

func (c *lateAck) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.StepOf(keys, args) != flushtest.StepAck || c.send != nil {
		return c.Conn.EvalSha(ctx, sha, keys, args)
	}
	c.send = func() { _, _ = c.Conn.EvalSha(context.WithoutCancel(ctx), sha, keys, args) }
	return nil, errors.New("no answer")
}

func (c *lateAck) arrive() {
	if c.send != nil {
		c.send()
	}
}
