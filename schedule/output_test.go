package schedule

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A reader that follows a run gets each byte at its offset within a second, whatever the sizes of the writes,
// also if replies of Redis are lost.
func TestOutputFollowsARun(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		rnd := rand.New(rand.NewPCG(1, 2))
		writers, finish := make(chan io.Writer), make(chan struct{})
		a, ask := newProcess(t, server, "a", 0, Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, t Tick) error {
			writers <- t.Output
			<-finish
			_, err := io.WriteString(t.Output, "the end")
			return err
		}}), observer(t, server)
		var losesReply atomic.Bool
		a.conn.after = func(_ context.Context, name string) error {
			if name == "appendoutput" && losesReply.Swap(false) {
				return errDead
			}
			return nil
		}
		_, err := ask.Output(t.Context(), "report", "", 0)
		assert.ErrorIs(t, err, ErrNoRun, "before the first run")
		a.start()
		w, all, seen := <-writers, []byte(nil), Output{}
		for i := range 60 {
			for range 1 + rnd.IntN(3) {
				p := make([]byte, []int{1, 50, jobstore.OutputBlock, 30_000, 200_000}[rnd.IntN(5)])
				for j := range p {
					p[j] = byte(rnd.IntN(128))
				}
				_, _ = w.Write(p)
				all = append(all, p...)
			}
			losesReply.Store(i%7 == 0)
			time.Sleep(1100 * time.Millisecond)
			got, err := ask.Output(t.Context(), "report", seen.Run.ID, seen.Next)
			from := max(seen.Next, int64(len(all)-MaxOutput))
			if err != nil || got.Offset != from || got.Text != string(all[from:]) || got.Run.Outcome != "" {
				t.Fatalf("step %d: %d bytes at %d, want %d at %d; %v", i, len(got.Text), got.Offset, len(all[from:]), from, err)
			}
			seen = got
		}
		close(finish)
		time.Sleep(time.Millisecond)
		all = append(all, "the end"...)
		got, err := ask.Output(t.Context(), "report", "", 0)
		assert.NoError(t, err)
		assert.Equal(t, got.Run.Outcome, OK)
		assert.Equal(t, got.Text, string(all[len(all)-MaxOutput:]))
		a.stop()
		if err := ask.Forget(t.Context()); err != nil || strings.Contains(strings.Join(server.Keys(), " "), ":state") {
			t.Errorf("after Forget: %q, %v", server.Keys(), err)
		}
	})
}

// Write does not wait for a silent Redis, and the end of the run waits only briefly.
func TestOutputDelaysNoRun(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		a, ask := newProcess(t, server, "a", 0, Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
			piece := bytes.Repeat([]byte("x"), 32<<10)
			for range 1 << 30 / len(piece) {
				_, _ = tick.Output.Write(piece)
			}
			if kept := cap(tick.Output.(*outputBuffer).bytes); kept > 4*MaxOutput {
				return fmt.Errorf("the buffer has %d bytes", kept)
			}
			return nil
		}}), observer(t, server)
		var requests atomic.Int64
		a.conn.before = func(ctx context.Context, name string) error {
			if name == "appendoutput" {
				requests.Add(1)
				<-ctx.Done()
			}
			return nil
		}
		a.start()
		time.Sleep(time.Hour + maxUploadWait + time.Millisecond)
		assert.Equal(t, history(t, ask, "report"), "a ok")
		time.Sleep(30 * time.Minute)
		assert.Equal(t, requests.Load(), maxUploadTries)
		a.stop()
	})
}

func TestOutputIsCutBetweenCharacters(t *testing.T) {
	const euro = "€"
	for _, tt := range []struct {
		outcome      Outcome
		text, want   string
		offset, next int64
	}{
		{"", "a" + euro[:2], "a", 100, 101},
		{"", "a" + euro, "a" + euro, 100, 104},
		{OK, "a" + euro[:2], "a" + euro[:2], 100, 103},
		{OK, euro[1:] + "b", "b", 0, 103},
		{OK, "ab", "", 200, 200},
	} {
		got := cutOutput(Run{Outcome: tt.outcome}, 100, tt.text, tt.offset)
		assert.Equal(t, got.Text, tt.want)
		assert.Equal(t, got.Next, tt.next)
	}
}

// A run that ends during a long outage has all its output on Redis before its end is there.
func TestOutputComesBeforeTheEndAfterAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		var isAway atomic.Bool
		a, ask := newProcess(t, server, "a", 0, Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
			isAway.Store(true)
			_, err := tick.Output.Write([]byte("the end"))
			return err
		}}), observer(t, server)
		a.conn.before = func(_ context.Context, name string) error {
			if isAway.Load() && (name == "appendoutput" || name == "finish") {
				return errors.New("connection refused")
			}
			return nil
		}
		a.start()
		time.Sleep(time.Hour + 2*maxUploadTries*uploadEvery + time.Millisecond)
		isAway.Store(false)
		for range 1000 {
			if got, err := ask.Output(t.Context(), "report", "", 0); err != nil || got.Run.Outcome != "" && got.Text != "the end" {
				t.Errorf("got %+v, %v", got, err)
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		assert.Equal(t, history(t, ask, "report"), "a ok")
		a.stop()
	})
}
