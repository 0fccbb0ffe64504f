package schedule

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// Each byte is readable at its offset within a second, whatever the sizes of the writes, even if replies are lost.
func TestOutputIsReadableDuringRun(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		writers := make(chan io.Writer)
		finish := make(chan struct{})
		job := Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
			writers <- tick.Output
			<-finish
			_, err := io.WriteString(tick.Output, "the end")
			return err
		}}
		a := newProcess(t, server, "a", noSkew, job)
		var dropNextReply atomic.Bool
		a.conn.after = func(_ context.Context, script string) error {
			if script == "appendoutput" && dropNextReply.Swap(false) {
				return errConnReset
			}
			return nil
		}

		observer := newReportObserver(t, server)
		_, err := observer.Output(t.Context(), "report", "", 0)
		assert.ErrorIs(t, err, ErrNoRun, "before the first run")

		a.start()
		writer := <-writers
		rng := rand.New(rand.NewPCG(1, 2))
		var written []byte
		var previous Output
		for i := range 60 {
			for range 1 + rng.IntN(3) {
				chunk := randomASCII(rng)
				_, _ = writer.Write(chunk)
				written = append(written, chunk...)
			}
			dropNextReply.Store(i%7 == 0)
			time.Sleep(1100 * time.Millisecond)

			got, err := observer.Output(t.Context(), "report", previous.Run.ID, previous.Next)

			step := fmt.Sprint("step ", i)
			require.NoError(t, err, step)
			require.Equal(t, got.Offset, max(previous.Next, int64(len(written)-MaxOutput)), step)
			require.Equal(t, got.Run.Outcome, "", step)
			requireSameText(t, got.Text, written[got.Offset:], step)
			previous = got
		}

		close(finish)
		time.Sleep(time.Millisecond)
		written = append(written, "the end"...)
		got, err := observer.Output(t.Context(), "report", "", 0)
		assert.NoError(t, err)
		assert.Equal(t, got.Run.Outcome, OK)
		requireSameText(t, got.Text, written[len(written)-MaxOutput:], "after the run")

		a.stop()
		assert.NoError(t, observer.Forget(t.Context()))
		assert.NotContains(t, strings.Join(server.Keys(), " "), ":state")
	})
}

func randomASCII(rng *rand.Rand) []byte {
	sizes := []int{1, 50, jobstore.OutputBlock, 30_000, 200_000}
	text := make([]byte, sizes[rng.IntN(len(sizes))])
	for i := range text {
		text[i] = byte(rng.IntN(128))
	}
	return text
}

// requireSameText compares texts that are too long to print.
func requireSameText(t *testing.T, got string, want []byte, step string) {
	t.Helper()
	if got != string(want) {
		t.Fatalf("%s: got %.20q... (%d bytes), want %.20q... (%d bytes)", step, got, len(got), want, len(want))
	}
}

// Write doesn't wait for an unresponsive Redis, and the end of the run waits only briefly.
func TestOutputDelaysNoRun(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		job := Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
			const gibibyte = 1 << 30
			chunk := bytes.Repeat([]byte("x"), 32<<10)
			for range gibibyte / len(chunk) {
				_, _ = tick.Output.Write(chunk)
			}
			assert.LessOrEqual(t, cap(tick.Output.(*outputBuffer).bytes), 4*MaxOutput)
			return nil
		}}
		a := newProcess(t, server, "a", noSkew, job)
		observer := newReportObserver(t, server)
		var uploads atomic.Int64
		a.conn.before = func(ctx context.Context, script string) error {
			if script == "appendoutput" {
				uploads.Add(1)
				<-ctx.Done()
			}
			return nil
		}

		defer a.start().stop()
		time.Sleep(time.Hour + startDelay + maxUploadWait + time.Millisecond)
		assertHistory(t, observer, "a ok")

		time.Sleep(30 * time.Minute)
		assert.Equal(t, uploads.Load(), maxUploadTries)
	})
}

func TestOutputIsCutBetweenCharacters(t *testing.T) {
	const euro = "€"  // three bytes
	const start = 100 // the offset of the stored text
	for _, tt := range []struct {
		name             string
		outcome          Outcome // "" during the run
		text, want       string
		offset, wantNext int64
	}{
		{name: "partial last character", text: "a" + euro[:2], offset: start, want: "a", wantNext: start + 1},
		{name: "complete last character", text: "a" + euro, offset: start, want: "a" + euro, wantNext: start + 4},
		{name: "finished run", outcome: OK, text: "a" + euro[:2], offset: start, want: "a" + euro[:2], wantNext: start + 3},
		{name: "partial first character", outcome: OK, text: euro[1:] + "b", want: "b", wantNext: start + 3},
		{name: "offset beyond the end", outcome: OK, text: "ab", offset: 2 * start, want: "", wantNext: 2 * start},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := cutOutput(Run{Outcome: tt.outcome}, start, tt.text, tt.offset)

			assert.Equal(t, got.Text, tt.want)
			assert.Equal(t, got.Next, tt.wantNext)
		})
	}
}

func TestOutputIsStoredBeforeOutcomeAfterOutage(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		var isDown atomic.Bool
		job := Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, tick Tick) error {
			isDown.Store(true)
			_, err := tick.Output.Write([]byte("the end"))
			return err
		}}
		a := newProcess(t, server, "a", noSkew, job)
		observer := newReportObserver(t, server)
		a.conn.before = func(_ context.Context, script string) error {
			if isDown.Load() && (script == "appendoutput" || script == "finish") {
				return errConnRefused
			}
			return nil
		}

		defer a.start().stop()
		time.Sleep(time.Hour + startDelay + 2*maxUploadTries*uploadEvery)
		// Recover between two uploads. The outcome doesn't wait for an upload that has just failed.
		time.Sleep(uploadEvery / 2)
		isDown.Store(false)

		for range 1000 {
			got, err := observer.Output(t.Context(), "report", "", 0)
			require.NoError(t, err)
			if got.Run.Outcome != "" {
				require.Equal(t, got.Text, "the end")
			}
			time.Sleep(10 * time.Millisecond)
		}
		assertHistory(t, observer, "a ok")
	})
}
