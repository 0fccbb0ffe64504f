package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// TestScanOfValuesThatReturn: a digit sets the value, m marks it, x deletes it, s scans, and p makes a pass. The
// steps in brackets happen between the read and the write of a pass.
func TestScanOfValuesThatReturn(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	for steps, want := range map[string]string{
		"1s2p1sp": "1", "1s[2s]p": "2", "1s2[1s]p": "1", "1sp2mp1sp": "1", "1sp2sxp2sp": "2",
		"1sp2sxsp": "", "1s[xs]p": "", "1spxs1p": "1", "1spxs[1s]p": "1", "1spxs2[xs]p": "",
	} {
		t.Run(steps, func(t *testing.T) {
			w := flushtest.NewWorld(t, rdb, flushtest.ScannedPlayers())
			w.Do("FLUSHALL")
			var s *flush.Session
			run := func(steps string) {
				for _, step := range steps {
					switch step {
					case 'm':
						w.Do("SADD", w.Keys().Changed, "player:1")
					case 'x':
						w.Do("DEL", "player:1")
					case 's':
						w.ScanTable("player")
					case 'p':
						w.PassOf(s)
					default:
						w.Do("HSET", "player:1", "points", string(step))
					}
				}
			}
			during := ""
			s = w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.Trace.Read = func(int) { run(during); during = "" } }))
			before, rest, isSlow := strings.Cut(steps, "[")
			if run(before); isSlow {
				during, rest, _ = strings.Cut(rest, "]")
				run("p" + rest)
			}
			w.WantRows("SELECT score FROM player", want)
			w.WantDirtyAndParked(0, 0)
		})
	}
}

func TestAwaitScans(t *testing.T) {
	t.Parallel()
	w, _ := flushtest.NewWorldWithAnn(t, flushtest.ScannedPlayers())
	e := w.NewEngine(w.Conn, nil)
	await := func(want error) {
		t.Helper()
		if err := e.AwaitScans(t.Context()); !errors.Is(err, want) {
			t.Fatalf("AwaitScans: %v, want %v", err, want)
		}
	}
	w.Do("HSET", "player:2", "name", "Bob")
	await(nil) // without a worker it scans by itself, but leaves deletes to one
	w.WantDirtyAndParked(1, 0)
	w.Do("DEL", "player:1")
	await(flush.ErrScanFailed)

	w.StartWorker("a", w.Sink, nil)
	w.AwaitStatus("the worker has scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 1 && s.Dirty == 0 })
	w.Do("RENAME", "player:2", "player:3")
	await(nil)
	w.AwaitRows(flushtest.SelectPlayers, "3 Bob -")
	w.Do("ACL", "SETUSER", "default", "-dbsize")
	await(flush.ErrScanFailed)
}

// A cluster of one node refuses keys of several slots, as a proxy with the Enterprise policy does.
func TestOneAddressWithSlots(t *testing.T) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.NewClient(t, redistest.StartCluster(t, 1, 0)[0].Addr()), flushtest.ScannedPlayers())
	for i := range 10 {
		w.Do("HSET", fmt.Sprint("player:", i), "name", "Ann")
	}
	s := w.NewSession()
	w.ScanAndPass(s)
	w.WantRows("SELECT count(*) FROM player", "10")

	// The script intake gets an error when it asks whether these keys exist.
	w.Do("DEL", "player:1")
	w.Do("SADD", w.Keys().Deleted, "player:1", "player:2")
	w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
	w.WantRows("SELECT id FROM player WHERE id IN (1, 2)", "2")
}

func TestRefusedReadIsNoAnswer(t *testing.T) {
	t.Parallel()
	w, s := flushtest.NewWorldWithAnn(t)
	w.Do("SADD", w.Keys().Changed, "player:2")
	w.Do("ACL", "SETUSER", "default", "-hmget", "(+hmget ~lockkeeper:*)")
	if stats, err := s.Pass(t.Context()); err == nil {
		t.Errorf("the pass did %+v, want an error", stats)
	}
	w.WantDirtyAndParked(1, 0)
}
