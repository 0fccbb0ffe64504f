package doctor

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// latency measures the round-trip time of scripts and pings, and the server's clock offset.
func (t *Target) latency(ctx context.Context, f *Facts) {
	var took []time.Duration
	f.Clock, took = measureClock(ctx, 50, func(ctx context.Context) (time.Time, error) {
		reply, err := t.Node.Eval(ctx, "return redis.call('TIME')", t.scriptKeys, nil)
		if err != nil {
			return time.Time{}, err
		}

		return readTime(reply)
	})
	if len(took) > 0 {
		f.Latency = Latency{N: len(took), Median: median(took), Max: slices.Max(took), Ping: t.ping(ctx)}
	}
}

// ping returns the median round-trip time of PING, or 0 on error.
func (t *Target) ping(ctx context.Context) time.Duration {
	var took []time.Duration
	for begun := time.Now(); len(took) < 20 && time.Since(begun) < maxSampleTime/2; {
		sent := time.Now()
		if err := t.Redis.Ping(ctx).Err(); err != nil {
			return 0
		}

		took = append(took, time.Since(sent))
	}

	return median(took)
}

// median returns the median of a non-empty slice.
func median(of []time.Duration) time.Duration { return slices.Sorted(slices.Values(of))[len(of)/2] }

// readTime parses the reply of TIME: seconds and microseconds.
func readTime(reply any) (time.Time, error) {
	if v, ok := reply.([]any); ok && len(v) == 2 {
		sec, err := strconv.ParseInt(fmt.Sprint(v[0]), 10, 64)
		usec, err2 := strconv.ParseInt(fmt.Sprint(v[1]), 10, 64)
		if err == nil && err2 == nil {
			return time.Unix(sec, usec*1000), nil
		}
	}

	return time.Time{}, fmt.Errorf("doctor: unexpected reply to TIME: %v", reply)
}

// measureClock samples a server's time. It returns the offset from this host's clock, and the round-trip time of every
// request but the first, which includes connecting.
//
// The server reads its clock between the request and the reply, so each sample gives a lower and an upper bound on the
// offset. Contradictory bounds mean that a clock jumped. Elapsed time is measured with Go's monotonic clock.
func measureClock(ctx context.Context, samples int, serverTime func(context.Context) (time.Time, error)) (Clock, []time.Duration) {
	var b bounds
	var took []time.Duration
	begun := time.Now()
	for i := range samples + 1 {
		sent := time.Since(begun)
		if i > 3 && sent > maxSampleTime {
			break
		}

		server, err := serverTime(ctx)
		got := time.Since(begun)
		if err != nil {
			break
		}

		b.add(server.Sub(begun.Add(got)), server.Sub(begun.Add(sent)))
		if i > 0 {
			took = append(took, got-sent)
		}
	}

	return b.clock(), took
}

// bounds is an interval that contains the offset between two clocks.
type bounds struct {
	known     bool
	low, high time.Duration
}

// add intersects the bounds with the interval from low to high.
func (b *bounds) add(low, high time.Duration) {
	high += time.Microsecond // TIME rounds down to microseconds
	if !b.known {
		*b = bounds{true, low, high}
		return
	}

	b.low, b.high = max(b.low, low), min(b.high, high)
}

// minClockStep is the threshold for reporting a clock jump. Drift during a measurement is smaller than this.
const minClockStep = 20 * time.Millisecond

func (b *bounds) clock() Clock {
	c := Clock{Known: b.known, Ahead: b.low + (b.high-b.low)/2, Error: (b.high - b.low).Abs() / 2}
	if step := b.low - b.high; step > minClockStep {
		c.Stepped = step
	}

	return c
}

// minOffset returns how far the clocks are at least apart, given the measurement error. It is 0 if they may agree.
func (c Clock) minOffset() time.Duration { return max(0, c.Ahead.Abs()-c.Error) }

// relativeTo returns the offset of c from another server's clock.
func (c Clock) relativeTo(other Clock) Clock {
	return Clock{Known: c.Known && other.Known, Ahead: c.Ahead - other.Ahead, Error: c.Error + other.Error}
}
