package schedule

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// next returns the next run for a state and a time.
func TestNext(t *testing.T) {
	at := func(s float64) time.Time {
		return time.Unix(1_000_000, 0).Add(time.Duration(s * float64(time.Second)))
	}
	ms := func(s float64) int64 { return at(s).UnixMilli() }
	jittered := Job{Name: "j", When: Every(ten), Jitter: 9 * time.Second}
	late := jittered.jitterOf(at(20)).Seconds() // the jitter of the tick at 20 s
	for _, tt := range []struct {
		name string
		job  Job
		st   jobstore.State
		now  float64
		want float64 // the tick
		due  bool
	}{
		{"the next one", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(0)}, 5, 10, false},
		{"it is due", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(0)}, 10, 10, true},
		{"the latest that was missed", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(0)}, 59, 50, true},
		{"a slow clock", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(10)}, 7, 20, false},
		{"not caught up", Job{When: Every(ten), CatchUp: CatchUpNone}, jobstore.State{DoneUntil: ms(0)}, 15, 20, false},
		{"a bit late", Job{When: Every(ten), CatchUp: CatchUpNone}, jobstore.State{DoneUntil: ms(0)}, 14.9, 10, true},
		{"the jitter is not over", jittered, jobstore.State{DoneUntil: ms(10)}, 20 + late - 0.01, 20, false},
		{"the jitter is over", jittered, jobstore.State{DoneUntil: ms(10)}, 20 + late + 0.01, 20, true},
		{"one before it was missed", jittered, jobstore.State{DoneUntil: ms(0)}, 20 + late - 0.01, 10, true},
		{"it rests", Job{When: Every(ten), MinHold: 30 * time.Second}, jobstore.State{DoneUntil: ms(10), Started: ms(10), NowMicros: 1000 * ms(25)}, 25, 20, false},
		{"it has rested", Job{When: Every(ten), MinHold: 10 * time.Second}, jobstore.State{DoneUntil: ms(10), Started: ms(10), NowMicros: 1000 * ms(25)}, 25, 20, true},
		{"the server's clock went back", Job{When: Every(ten), MinHold: 30 * time.Second}, jobstore.State{DoneUntil: ms(10), Started: ms(100), NowMicros: 1000 * ms(25)}, 25, 20, true},
		{"too far ahead of the server", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(10), NowMicros: 1000 * ms(9)}, 20.5, 20, false},
		{"not too far", Job{When: Every(ten)}, jobstore.State{DoneUntil: ms(10), NowMicros: 1000 * ms(10.5)}, 20.5, 20, true},
	} {
		if tt.st.NowMicros == 0 {
			tt.st.NowMicros = 1000 * ms(tt.now)
		}
		w := tt.job.next(tt.st, at(tt.now))
		if w.Kind != jobstore.Tick || !w.scheduled.Equal(at(tt.want)) || w.due(at(tt.now)) != tt.due {
			t.Errorf("%s: %+v, due %t", tt.name, w, w.due(at(tt.now)))
		}
		tt.st.Paused = &jobstore.Pause{}
		w = tt.job.next(tt.st, at(tt.now))
		assert.Equal(t, w.Kind, "", tt.name, w)
		tt.st.Request = &jobstore.Request{At: at(1)}
		if w := tt.job.next(tt.st, at(tt.now)); w.Kind != jobstore.Trigger || w.Number != at(1).UnixMicro() || !w.scheduled.Equal(at(1)) {
			t.Errorf("%s, but triggered: %+v", tt.name, w)
		}
	}
}

// Jitter is the same on all machines, and differs from tick to tick and from job to job.
func TestJitter(t *testing.T) {
	j, k := Job{Name: "j", When: Every(ten), Jitter: 5 * time.Second}, Job{Name: "k", When: Every(ten), Jitter: time.Hour}
	var sums [2]time.Duration
	seen := make(map[time.Duration]bool)
	for i := range 1000 {
		at := time.Unix(int64(i)*10, 0)
		for n, job := range []*Job{&j, &k} {
			d := job.jitterOf(at)
			if d < 0 || d >= min(job.Jitter, ten) || d != job.jitterOf(at) {
				t.Fatalf("job %s: delay %s", job.Name, d)
			}
			sums[n] += d
			seen[d] = true
		}
	}
	a, b := sums[0]/1000, sums[1]/1000
	assert.GreaterOrEqual(t, a, 2300*time.Millisecond)
	assert.LessOrEqual(t, a, 2700*time.Millisecond)
	assert.GreaterOrEqual(t, b, 4700*time.Millisecond)
	assert.LessOrEqual(t, b, 5300*time.Millisecond)
	assert.GreaterOrEqual(t, len(seen), 1990)
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a := startProcess(t, server, "a", 0, l.job("x", j, 0))
		b := startProcess(t, server, "b", 0, l.job("x", j, 0))
		time.Sleep(100 * time.Second)
		want := ""
		for i := 1; i < 10; i++ {
			at := l.start.Add(time.Duration(i) * ten)
			want += fmt.Sprintf(", x %s@%s", time.Duration(i)*ten, (time.Duration(i)*ten + j.jitterOf(at)).Round(100*time.Millisecond))
		}
		l.want(t, want[2:])
		a.stop()
		b.stop()
	})
}
