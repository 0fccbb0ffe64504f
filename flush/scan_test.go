package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

func scannedPlayers() flush.Mapping {
	m := players()
	m.Scan, m.ScanDeletes = time.Hour, 1
	return m
}

func (w *world) scanTable(table string) flush.ScanResult {
	w.t.Helper()
	result, err := w.engine(w.conn, nil).Scan(w.t.Context(), table)
	if err != nil {
		w.t.Fatal(err)
	}
	return result
}

func (w *world) scanAndPass(s *flush.Session) flush.Stats {
	w.t.Helper()
	for i := range w.cfg.Mappings {
		w.scanTable(w.cfg.Mappings[i].Table)
	}
	return w.allPasses(s)
}

// TestScanOfValuesThatReturn: a digit sets the value, m marks it, x deletes it, s scans, and p makes a pass. The
// steps in brackets happen between the read and the write of a pass.
func TestScanOfValuesThatReturn(t *testing.T) {
	t.Parallel()
	rdb := realRedis(t)
	for steps, want := range map[string]string{
		"1s2p1sp": "1", "1s[2s]p": "2", "1s2[1s]p": "1", "1sp2mp1sp": "1", "1sp2sxp2sp": "2",
		"1sp2sxsp": "", "1s[xs]p": "", "1spxs1p": "1", "1spxs[1s]p": "1", "1spxs2[xs]p": "",
	} {
		t.Run(steps, func(t *testing.T) {
			w := newWorld(t, rdb, scannedPlayers())
			w.do("FLUSHALL")
			var s *flush.Session
			run := func(steps string) {
				for _, step := range steps {
					switch step {
					case 'm':
						w.do("SADD", w.keys().Changed, "player:1")
					case 'x':
						w.do("DEL", "player:1")
					case 's':
						w.scanTable("player")
					case 'p':
						w.passOf(s)
					default:
						w.do("HSET", "player:1", "points", string(step))
					}
				}
			}
			during := ""
			s = w.begin(w.engine(w.conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { run(during); during = "" } }))
			before, rest, isSlow := strings.Cut(steps, "[")
			if run(before); isSlow {
				during, rest, _ = strings.Cut(rest, "]")
				run("p" + rest)
			}
			w.rows("SELECT score FROM player", want)
			w.status(0, 0)
		})
	}
}

func TestAwaitScans(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t, scannedPlayers())
	e := w.engine(w.conn, nil)
	await := func(want error) {
		t.Helper()
		if err := e.AwaitScans(t.Context()); !errors.Is(err, want) {
			t.Fatalf("AwaitScans: %v, want %v", err, want)
		}
	}
	w.do("HSET", "player:2", "name", "Bob")
	await(nil) // without a worker it scans by itself, but leaves deletes to one
	w.status(1, 0)
	w.do("DEL", "player:1")
	await(flush.ErrScanFailed)

	w.runWorker("a", w.sink, nil)
	w.awaitStatus("the worker has scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 1 && s.Dirty == 0 })
	w.do("RENAME", "player:2", "player:3")
	await(nil)
	w.eventually(allPlayers, "3 Bob -")
	w.do("ACL", "SETUSER", "default", "-dbsize")
	await(flush.ErrScanFailed)
}

// A cluster of one node refuses keys of several slots, as a proxy with the Enterprise policy does.
func TestOneAddressWithSlots(t *testing.T) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	t.Parallel()
	w := newWorld(t, client(t, redistest.StartCluster(t, 1, 0)[0].Addr()), scannedPlayers())
	for i := range 10 {
		w.do("HSET", fmt.Sprint("player:", i), "name", "Ann")
	}
	s := w.session()
	w.scanAndPass(s)
	w.rows("SELECT count(*) FROM player", "10")

	// The script intake gets an error when it asks whether these keys exist.
	w.do("DEL", "player:1")
	w.do("SADD", w.keys().Deleted, "player:1", "player:2")
	w.want(w.passOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
	w.rows("SELECT id FROM player WHERE id IN (1, 2)", "2")
}

func TestRefusedReadIsNoAnswer(t *testing.T) {
	t.Parallel()
	w, s := flushedAnn(t)
	w.do("SADD", w.keys().Changed, "player:2")
	w.do("ACL", "SETUSER", "default", "-hmget", "(+hmget ~lockkeeper:*)")
	if stats, err := s.Pass(t.Context()); err == nil {
		t.Errorf("the pass did %+v, want an error", stats)
	}
	w.status(1, 0)
}
