package main

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// ticketsFile is the file through which the workers of a round send each other tickets, one event a line.
const ticketsFile = "tickets"

// pass passes a lease on, and shows the ticket to all workers. It reports whether the client is still open.
func (c *call) pass(lease *lockkeeper.Lease) bool {
	from := monotonic()
	ticket, err := lease.Pass(context.Background(), c.spec.TTL)
	switch kindOf(err) {
	case "":
		e := event{What: passed, Name: c.spec.Name, Text: ticket, Slots: c.slots, Until: from + int64(c.spec.TTL-c.spec.TTL/10)}
		c.note(e)
		c.w.tickets.write(e)
	case kindLost, kindUnavailable, kindClosed:
	default:
		c.reportViolation("Pass: %v", err)
	}

	_ = lease.Release(context.Background()) // it must leave the ticket alone
	return c.stillOpen(err)
}

// adoptTickets follows the file of tickets until ctx ends. It tries most of them, so that several
// workers want the same ticket, and now and then none does.
func (w *worker) adoptTickets(ctx context.Context, rng *rand.Rand) {
	f, err := os.Open(w.Tickets)
	if err == nil {
		defer f.Close()

		_, err = f.Seek(0, io.SeekEnd)
	}

	if err != nil {
		w.reportViolation(0, "", "read the tickets: %v", err)
		return
	}

	var adoptions sync.WaitGroup
	defer adoptions.Wait()

	for in := bufio.NewReader(f); ctx.Err() == nil && !w.closing.Load(); {
		var e event
		line, err := in.ReadBytes('\n')
		if err != nil || json.Unmarshal(line, &e) != nil {
			pause(ctx, 10*time.Millisecond)
			continue
		}

		if rng.Float64() < 0.6 {
			spec := w.Locks[slices.IndexFunc(w.Locks, func(l lockSpec) bool { return l.Name == e.Name })]
			c := &call{w: w, id: w.calls.Add(1), spec: spec, rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), how: byTry, slots: e.Slots}
			adoptions.Go(func() { c.adopt(ctx, e.Text) })
		}
	}
}

func (c *call) adopt(ctx context.Context, ticket string) {
	c.note(event{What: asks, Text: c.how})
	c.note(event{What: adopts, Text: ticket})
	lease, err := c.w.client.Adopt(ctx, ticket, lockkeeper.WithTTL(c.spec.TTL))
	if err != nil {
		c.note(event{What: failed, Text: string(kindOf(err)), Error: refusalOf(err)})
		if kindOf(err) == unknown {
			c.reportViolation("Adopt: %v", err)
		}

		return
	}

	c.use(ctx, lease)
}
