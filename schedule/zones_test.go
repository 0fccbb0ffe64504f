package schedule

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// A released is a When as in the first version, whose processes neither keep nor read marks.
type released struct{ When }

// town is a place in a time zone database that puts it so many hours from UTC.
func town(hours float64) *time.Location { return time.FixedZone("Test/Town", int(hours*3600)) }

// Machines whose databases have different instants for one local time run each tick once, even beside
// machines of the first version, no matter which machine is earlier.
func TestDatabasesDiffer(t *testing.T) {
	testcost.Bulk(t)
	type report struct {
		expr   string
		ticks  int // from 0:59 to 3:41 UTC
		leader bool
	}
	for _, tt := range []struct {
		name             string
		eastOld, westOld bool
		reports          []report
	}{
		{"both of now", false, false, []report{
			{"30 2 * * *", 1, false}, {"30 2 * * *", 1, true}, {"0 */3 * * *", 1, false}, {"30 * * * *", 3, false}, {"*/20 2-3 * * *", 6, false},
		}},
		{"the earlier one is old", true, false, []report{{"30 2 * * *", 1, false}, {"30 2 * * *", 1, true}, {"30 2,3 * * *", 2, false}}},
		{"the later one is old", false, true, []report{{"30 2 * * *", 1, false}, {"30 2,3 * * *", 2, false}, {"*/15 2 * * *", 4, false}}},
	} {
		if testing.Short() { // each job is polled for hours
			tt.reports = tt.reports[:1]
		}
		bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
			time.Sleep(59 * time.Minute)
			var logs []*logbook
			for range tt.reports {
				logs = append(logs, newLogbook())
			}
			start := func(who string, hours float64, old bool) *process {
				var jobs []Job
				for i, r := range tt.reports {
					when := Cron(r.expr, town(hours))
					if old {
						when = released{when}
					}
					jobs = append(jobs, logs[i].job(who, Job{Name: fmt.Sprint("report-", i), When: when, Leader: r.leader}, 0))
				}
				return startProcess(t, server, who, 0, jobs...)
			}
			east, west := start("east", 1, tt.eastOld), start("west", 0, tt.westOld)
			time.Sleep(2*time.Hour + 42*time.Minute)
			for i, r := range tt.reports {
				if got := logs[i].take(); strings.Count(got, "@") != r.ticks {
					t.Errorf("%s: %s, leader %t: want %d runs, got %s", tt.name, r.expr, r.leader, r.ticks, got)
				}
			}
			east.stop()
			west.stop()
		})
	}
}

// Redis loses a tick that has run, while a process lives whose database has the tick later.
func TestForgottenTickOfAnotherDatabase(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		east := startProcess(t, server, "east", 0, l.job("east", Job{Name: "report", When: Cron("30 2 * * *", town(2))}, 0))
		west := startProcess(t, server, "west", 0, l.job("west", Job{Name: "report", When: Cron("30 2 * * *", town(1))}, 0))
		time.Sleep(time.Hour)
		east.stop()
		server.Flush()
		late := startProcess(t, server, "late", 0, l.job("late", Job{Name: "report", When: Cron("30 2 * * *", town(1))}, 0))
		time.Sleep(40 * time.Minute)
		l.want(t, "east 30m0s@30m0s")
		west.stop()
		late.stop()
	})
}

// New times count from now on, although the last tick is set ahead, even if a process of the first
// version brings them.
func TestNewTimesSoonAfterATick(t *testing.T) {
	for _, old := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			a := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Cron("30 2 * * *", town(2))}, 0))
			time.Sleep(40 * time.Minute)
			when := Cron("45,50 2 * * *", town(2))
			if old {
				when = released{when}
			}
			b := startProcess(t, server, "b", 0, l.job("b", Job{Name: "report", When: when}, 0))
			time.Sleep(7 * time.Minute)
			a.stop()
			time.Sleep(10 * time.Minute)
			b.stop()
			l.want(t, "a 30m0s@30m0s, b 45m0s@45m0s, b 50m0s@50m0s")
		})
	}
}

// The next leader repeats an unfinished run at once, though its database has the tick later.
func TestCutShortByAnotherDatabase(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		east := startProcess(t, server, "east", 0, l.job("east", Job{Name: "report", Leader: true, When: Cron("30 2 * * *", town(2))}, time.Minute))
		time.Sleep(time.Minute)
		west := startProcess(t, server, "west", 0, l.job("west", Job{Name: "report", Leader: true, When: Cron("30 2 * * *", town(1))}, time.Minute))
		time.Sleep(29*time.Minute + ten)
		east.stop()
		time.Sleep(70 * time.Minute)
		l.want(t, "east 30m0s@30m0s, west 30m0s@30m10s")
		west.stop()
	})
}

// placeWith returns a place whose clocks go forward by an hour at an instant, and never change again.
func placeWith(t *testing.T, at time.Time) *time.Location {
	t.Helper()
	// RFC 8536: the header, with one change, two types and 8 letters, then the change, its type, the types
	// (offset, summer, name) and their names.
	data := append([]byte("TZif"), make([]byte, 16)...)
	for _, n := range []uint32{0, 0, 0, 1, 2, 8, uint32(at.Unix())} {
		data = binary.BigEndian.AppendUint32(data, n)
	}
	data = append(data, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0x0e, 0x10, 1, 4)
	place, err := time.LoadLocationFromTZData("Test/Town", append(data, "WIN\x00SUM\x00"...))
	require.NoError(t, err)
	return place
}

// While databases differ, each process logs it long before the tick, and Status shows it.
func TestDifferenceIsTold(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		logs := &aLog{}
		start := func(who string, place *time.Location, old bool) *process {
			var jobs []Job
			for _, expr := range []string{"30 2 * * *", "30 * * * *"} {
				when := Cron(expr, place)
				if old {
					when = released{when}
				}
				jobs = append(jobs, l.job(who, Job{Name: strings.ReplaceAll(expr, " ", "."), When: when}, 0))
			}
			p := newProcess(t, server, who, 0, jobs...)
			p.s.cfg.Logger = logs.logger()
			return p.start()
		}
		at := l.start.Add(30*24*time.Hour + time.Hour) // 1:00 becomes 2:00
		same := []*process{start("a", placeWith(t, at), false), start("b", placeWith(t, at), false), start("old", placeWith(t, at), true)}
		time.Sleep(time.Minute)
		st, err := same[0].s.Status(t.Context())
		if err != nil || st.Jobs[0].Instants != nil || strings.Contains(logs.String(), "time zone") {
			t.Errorf("they agree: %+v, %v\n%s", st.Jobs, err, logs)
		}
		other := start("c", town(0), false)
		time.Sleep(time.Minute)
		st, err = same[0].s.Status(t.Context())
		want := "&[2000-01-31 01:30 UTC on a and b 2000-01-31 02:30 UTC on c an unknown time on old]"
		got := fmt.Sprint(st.Jobs[0].Instants)
		require.NoError(t, err)
		assert.Equal(t, got, want)
		assert.Equal(t, st.Jobs[1].Instants, nil)
		assert.Equal(t, strings.Count(logs.String(), "time zone databases differ"), 3)
		assert.Contains(t, logs.String(), "2000-01-31 02:30 UTC on c")
		other.stop()
		time.Sleep(time.Minute)
		if st, err = same[0].s.Status(t.Context()); err != nil || st.Jobs[0].Instants != nil {
			t.Errorf("they agree again: %+v, %v", st.Jobs, err)
		}
		for _, p := range same {
			p.stop()
		}
	})
}

// A machine of the first version does not report its time zones, but its runs show them.
func TestRunAtAnotherTimeIsTold(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		old := startProcess(t, server, "old", 0, l.job("old", Job{Name: "report", When: released{Cron("30 2 * * *", town(2))}}, 0))
		p := startProcess(t, server, "new", 0, l.job("new", Job{Name: "report", When: Cron("30 2 * * *", town(1))}, 0))
		for _, want := range []string{"<nil>", "&[2000-01-01 00:30 UTC on old 2000-01-01 01:30 UTC on new]"} {
			time.Sleep(25 * time.Minute)
			if st, err := p.s.Status(t.Context()); err != nil || fmt.Sprint(st.Jobs[0].Instants) != want {
				t.Errorf("got %v, %v; want %s", st.Jobs[0].Instants, err, want)
			}
		}
		old.stop()
		p.stop()
		time.Sleep(24*time.Hour + 39*time.Minute)
		p = startProcess(t, server, "new", 0, p.s.jobs()[0].Job)
		time.Sleep(2 * time.Minute)
		if st, err := p.s.Status(t.Context()); err != nil || st.Jobs[0].Instants != nil {
			t.Errorf("it has run at the right time: %v, %v", st.Jobs[0].Instants, err)
		}
		p.stop()
	})
}

// With any databases and any live machine, no local time runs twice, and the ticks continue.
func TestNoLocalTimeTwice(t *testing.T) {
	testcost.Bulk(t)
	berlin, london := zone(t, "Europe/Berlin"), zone(t, "Europe/London")
	seeds := 40
	if testing.Short() {
		seeds = 10
	}
	for _, seed := range testcost.Seeds(t, seeds) {
		bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
			rnd := rand.New(rand.NewPCG(seed, 3))
			time.Sleep(time.Duration(80+rnd.IntN(220)) * 24 * time.Hour)
			places := []*time.Location{berlin, london, town(0), town(1), town(2), town(0.5), placeWith(t, time.Now().Add(time.Duration(rnd.IntN(20*24))*time.Hour))}
			choice := rnd.IntN(6)
			expr := []string{"30 2 * * *", "0 0,12 * * *", "30 2,3 * * *", "*/15 2 * * *", "*/20 8-17 * * *", "15 1-3 * * MON-FRI"}[choice]
			var all []*process
			defer func() {
				for _, p := range all {
					_ = p.locks.Close(t.Context())
				}
			}()
			crons := make(map[*process]*cron.Expr)
			for i := range 3 {
				here := Cron(expr, town(0)).(*cron.Expr) // both places have the same name
				here = here.With(cron.Parse(expr, places[rnd.IntN(len(places))]).OffsetsAt(time.Now()))
				when := When(here)
				if i == 2 && choice < 2 { // these ticks are far apart, so a process of the first version may take part
					when = released{here}
				}
				all = append(all, newProcess(t, server, fmt.Sprint(i), 0, Job{Name: "report", When: when, Run: func(context.Context, Tick) error { return nil }}))
				crons[all[i]] = here
			}
			last, runs := int64(0), 0
			var lines []string
			for end := time.Now().Add(20 * 24 * time.Hour); time.Now().Before(end); {
				p := all[rnd.IntN(len(all))]
				if rnd.IntN(4) > 0 { // mostly the earliest process, else one that is alone
					for _, other := range all {
						if dueAt(t, other).Before(dueAt(t, p)) {
							p = other
						}
					}
				}
				time.Sleep(time.Until(dueAt(t, p)))
				r := p.s.jobs()[0]
				w, err := r.next(t.Context())
				lease, lerr := r.lock.Try(t.Context())
				require.NoError(t, err)
				require.NoError(t, lerr)
				ran, err := r.claim(t.Context(), lease, &w)
				if !ran || err != nil {
					t.Fatalf("seed %d: %+v is not run: %v", seed, w, err)
				}
				local := crons[p].LocalTime(w.Number / 1000)
				lines = append(lines, fmt.Sprintf("%s: %s is %s", p.name, w.scheduled.Format(time.DateTime), time.Unix(local, 0).UTC().Format("Mon 15:04")))
				if local <= last {
					t.Fatalf("seed %d: a local time twice:\n%s", seed, strings.Join(lines[max(0, len(lines)-5):], "\n"))
				}
				last = local
				runs++
				err = errors.Join(r.finish(t.Context(), &w, OK, nil, noRetry), lease.Release(t.Context()))
				require.NoError(t, err)
			}
			if runs < 10 {
				t.Errorf("seed %d: only %d runs", seed, runs)
			}
		})
	}
}

// dueAt returns the time of a process's next run.
func dueAt(t *testing.T, p *process) time.Time {
	t.Helper()
	w, err := p.s.jobs()[0].next(t.Context())
	require.NoError(t, err)
	return w.startAt
}

// Status returns the next tick that the other processes will run, whatever the caller's own database.
func TestNextTickOfOtherDatabases(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		job := func(who string, hours float64) Job {
			return l.job(who, Job{Name: "report", When: Cron("30 2 * * *", town(hours))}, 0)
		}
		ask := newProcess(t, server, "ask", 0, job("ask", 1))
		defer func() { _ = ask.locks.Close(t.Context()) }()
		want := func(next time.Duration, instants string) {
			t.Helper()
			st, err := ask.s.Status(t.Context())
			if err != nil || !st.Jobs[0].Next.Equal(l.start.Add(next)) || fmt.Sprint(st.Jobs[0].Instants) != instants {
				t.Errorf("next in %s, %v, %v; want %s, %s", st.Jobs[0].Next.Sub(l.start), st.Jobs[0].Instants, err, next, instants)
			}
		}
		east := startProcess(t, server, "east", 0, job("east", 2))
		time.Sleep(time.Minute)
		want(30*time.Minute, "<nil>")
		west := startProcess(t, server, "west", 0, job("west", 1))
		time.Sleep(time.Minute)
		want(30*time.Minute, "&[2000-01-01 00:30 UTC on east 2000-01-01 01:30 UTC on west]")
		time.Sleep(40 * time.Minute) // the tick has run, and comes again tomorrow
		want(24*time.Hour+30*time.Minute, "&[2000-01-02 00:30 UTC on east 2000-01-02 01:30 UTC on west]")
		east.stop()
		west.stop()
	})
}
