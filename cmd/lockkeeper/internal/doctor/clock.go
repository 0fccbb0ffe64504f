package doctor

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// latency measures how long scripts and pings take, and the difference between the clocks.
func (p *Patient) latency(ctx context.Context, f *Facts) error {
	var took []time.Duration
	f.Clock, took = compare(ctx, 50, func(ctx context.Context) (time.Time, error) {
		reply, err := p.Node.Eval(ctx, "return redis.call('TIME')", p.scriptKeys, nil)
		if err != nil {
			return time.Time{}, err
		}

		return readTime(reply)
	})
	if len(took) > 0 {
		f.Latency = Latency{N: len(took), Median: median(took), Most: slices.Max(took), Ping: p.ping(ctx)}
	}

	return nil
}

// ping returns the median time of a ping, or 0 if it fails.
func (p *Patient) ping(ctx context.Context) time.Duration {
	var took []time.Duration
	for begun := time.Now(); len(took) < 20 && time.Since(begun) < compareMost/2; {
		sent := time.Now()
		if err := p.Redis.Ping(ctx).Err(); err != nil {
			return 0
		}

		took = append(took, time.Since(sent))
	}

	return median(took)
}

// median needs at least one time.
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

// compare asks a server for its time repeatedly. It returns the difference between the server's clock
// and this machine's, and how long each answer took, without the first, which had to wait for a
// connection.
//
// The server reads its clock after compare has sent a request and before compare gets the answer. So
// each answer gives a lower and an upper bound of the difference. If they contradict each other, a
// clock was set meanwhile. Go's monotonic clock measures the time since the first request.
func compare(ctx context.Context, times int, ask func(context.Context) (time.Time, error)) (Clock, []time.Duration) {
	var b bounds
	var took []time.Duration
	begun := time.Now()
	for i := range times + 1 {
		sent := time.Since(begun)
		if i > 3 && sent > compareMost {
			break
		}

		server, err := ask(ctx)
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

// bounds are the limits of the difference between two clocks.
type bounds struct {
	known     bool
	low, high time.Duration
}

// add narrows the bounds: the difference is also between low and high.
func (b *bounds) add(low, high time.Duration) {
	high += time.Microsecond // TIME rounds down to microseconds
	if !b.known {
		*b = bounds{true, low, high}
		return
	}

	b.low, b.high = max(b.low, low), min(b.high, high)
}

// leastStep is more than two clocks drift apart during the comparison, so one of them was set.
const leastStep = 20 * time.Millisecond

func (b *bounds) clock() Clock {
	c := Clock{Known: b.known, Ahead: b.low + (b.high-b.low)/2, Error: (b.high - b.low).Abs() / 2}
	if step := b.low - b.high; step > leastStep {
		c.Stepped = step
	}

	return c
}

// sure returns by how much a clock is ahead at least. It is negative if the clock is behind, and 0 if
// the clock may be right.
func (c Clock) sure() time.Duration {
	switch {
	case c.Ahead > c.Error:
		return c.Ahead - c.Error
	case -c.Ahead > c.Error:
		return c.Ahead + c.Error
	}

	return 0
}

// against returns the difference from another clock.
func (c Clock) against(other Clock) Clock {
	return Clock{Known: c.Known && other.Known, Ahead: c.Ahead - other.Ahead, Error: c.Error + other.Error}
}
