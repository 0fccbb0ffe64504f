package schedule

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Redis comes back empty, but live processes still know the ticks: unfinished runs are repeated, ticks
// that came meanwhile run, and finished ones don't run again.
func TestRedisForgets(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			var down atomic.Int64 // until when no process reaches Redis
			start := func(name string, ahead time.Duration) *process {
				p := newProcess(t, server, name, ahead, l.job("x", Job{Name: "report", When: Every(time.Minute), Leader: leader}, ten))
				p.conn.before = func(context.Context, string) error {
					if time.Since(l.start) < time.Duration(down.Load()) {
						return errors.New("connection refused")
					}
					return nil
				}
				return p.start()
			}
			// ran returns the ticks that ran until a time, each with its start.
			ran := func(until time.Duration) string {
				time.Sleep(until - time.Since(l.start))
				return l.take()
			}
			all := []*process{start("a", 0), start("b", 2*time.Second), start("c", -time.Second)}
			if got := ran(90 * time.Second); strings.Count(got, " 1m0s@") != 1 || strings.Contains(got, ",") {
				t.Errorf("leader %t: at first: %s", leader, got)
			}

			// Redis loses a finished tick, and a new process joins first.
			server.Flush()
			all = append(all, start("d", 0))
			if got := ran(117 * time.Second); got != "" {
				t.Errorf("leader %t: what was done is forgotten: %s", leader, got)
			}

			// Redis loses a tick that has just begun: its lock is lost, and the run is cut short. The run
			// of a guarded job began at 118 s, by the fastest clock.
			began := 119 * time.Second
			if leader {
				began += 4 * time.Second
			}
			if got := ran(began); strings.Count(got, "x 2m0s@") != 1 || strings.Contains(got, ",") {
				t.Errorf("leader %t: the second: %s", leader, got)
			}
			server.Flush()
			got, want := ran(175*time.Second), 0
			if leader {
				want = 1
			}
			if strings.Count(got, " 2m0s@") != want || strings.Contains(got, ",") {
				t.Errorf("leader %t: what is run is forgotten: %s", leader, got)
			}

			// A tick comes while Redis is down.
			server.Flush()
			down.Store(int64(210 * time.Second))
			if got := ran(235 * time.Second); strings.Count(got, " 3m0s@3m") != 1 || strings.Contains(got, ",") {
				t.Errorf("leader %t: a tick came meanwhile: %s", leader, got)
			}
			got = ran(260 * time.Second)
			assert.Equal(t, strings.Count(got, " 4m0s@"), 1, leader)
			assert.NotContains(t, got, ",", leader)
			for _, p := range all {
				p.stop()
			}
		})
	}
}

// Redis forgets the reports of processes while it can't be reached. They report again at once, also if the
// subscription has survived.
func TestReportAfterOutage(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		work := l.job("x", Job{Name: "report", When: Every(time.Hour)}, ten)
		p, other := newProcess(t, server, "a", 0, work), newProcess(t, server, "b", 0, work)
		p.conn.before = func(context.Context, string) error {
			if now := time.Since(l.start); now > 15*time.Second && now < 62*time.Second {
				return errors.New("connection refused")
			}
			return nil
		}
		p.start()
		for _, tt := range []struct{ at, want int }{{14, 1}, {61, 0}, {64, 1}} {
			time.Sleep(time.Duration(tt.at)*time.Second - time.Since(l.start))
			s, err := other.s.Status(t.Context())
			assert.NoError(t, err, tt.at)
			assert.Len(t, s.Members, tt.want, tt.at)
		}
		p.stop()
	})
}

// Redis is emptied during the first run of a job that is only seconds old.
func TestRedisForgetsAFirstRun(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		time.Sleep(58 * time.Second)
		a := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Minute), Leader: true}, ten))
		time.Sleep(4 * time.Second)
		server.Flush()
		time.Sleep(40 * time.Second)
		got := l.take()
		assert.Equal(t, strings.Count(got, "a 1m0s@"), 2, "the run was not repeated once", got)
		a.stop()
	})
}

// A process that has waited for the lock gets it from an emptied Redis. It leaves the end of the run to its process.
func TestRedisForgetsARunThatSucceeds(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		job := Job{Name: "report", When: Every(time.Minute)}
		job.Run = func(context.Context, Tick) error { return sleep(t.Context(), 19*time.Second) }
		job.Ended = func(_ Tick, outcome Outcome, err error) {
			assert.Equal(t, outcome, OK, err)
		}
		a := newProcess(t, server, "a", 50*time.Millisecond, job)
		a.conn.before = func(ctx context.Context, name string) error {
			if name == "claim" { // so b finds the lock taken, and the tick due
				return sleep(ctx, 100*time.Millisecond)
			}
			return nil
		}
		a.start()
		b := startProcess(t, server, "b", 0, job)
		time.Sleep(68 * time.Second)
		server.Flush()
		time.Sleep(40 * time.Second)
		a.stop()
		b.stop()
	})
}
