package flush_test

import (
	"context"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// The first acknowledgement arrives only after the next pass has read a newer value.
func TestScanAfterALateAcknowledgement(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t, scannedPlayers())
	conn := &lateAck{tap: w.tap()}
	s := w.begin(w.engine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.set("player:1", "points", "1")
	if _, err := s.Pass(t.Context()); err == nil {
		t.Fatal("the acknowledgement was not held up")
	}
	w.do("HSET", "player:1", "points", 2)
	w.passOf(s)
	w.do("HSET", "player:1", "points", 1)
	w.scanAndPass(s)
	w.rows(allPlayers, "1 Ann 1")
}

// The acknowledgement that parks an entry arrives only while the next pass writes that entry.
func TestEntryThatIsParkedLate(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t, sources()...)
	conn := &lateAck{tap: w.tap()}
	s := w.begin(w.engine(conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { conn.arrive() } }))
	w.execAll("CREATE TRIGGER closed BEFORE INSERT ON event BEGIN SELECT RAISE(ABORT, 'closed'); END")
	w.change("events:1", "XADD", "1-1", "what", "came")
	if _, err := s.Pass(t.Context()); err == nil {
		t.Fatal("the acknowledgement was not held up")
	}
	w.execAll("DROP TRIGGER closed")
	w.passOf(s)
	w.rows("SELECT what FROM event", "came")
	w.status(0, 0)
}

// A lateAck fails the first acknowledgement, and sends it when arrive is called.
type lateAck struct {
	*tap
	send func()
}

func (c *lateAck) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if c.step(keys, args) != ack || c.send != nil {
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
