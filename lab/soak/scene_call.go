package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A caller makes the calls of a workload in one goroutine, and writes down what becomes of them.
type caller struct {
	w     *worker
	scene *scene
	load  *workload
	rng   *rand.Rand

	// Of the present call.
	options      []lockkeeper.Option
	innerOptions []lockkeeper.Option // for its reentrant call
	parts        []*call             // one for each lock, as the journal has them
}

// call asks for the lock in one of the ways that its kind has, and uses the lease.
func (c *caller) call(ctx context.Context) {
	hasDeadline := c.scene.isOverloaded() && (c.load.MaxWait == 0 || c.load.Kind == electionKind)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	if hasDeadline {
		ctx, cancel = context.WithTimeout(ctx, sceneMaxWait)
		defer cancel()
	}

	var ticket string
	var err error
	wasServed := false
	body := func(ctx context.Context, lease *lockkeeper.Lease) error {
		wasServed = true
		if hasDeadline {
			ctx = context.WithoutCancel(ctx) // the deadline is for the wait
		}

		ticket = c.use(ctx, lease)
		cancel() // or an election would stand by again after a loss
		return nil
	}
	c.drawOptions()
	switch isDo := c.rng.IntN(3) > 0; {
	case c.load.Kind == electionKind:
		c.announce(byElection, c.drawSlots())
		err = c.w.client.Election(c.load.Locks[0].Name, c.options...).Run(ctx, body)
	case isDo:
		c.announce(byDo, c.drawSlots())
		err = c.lock(c.options).Do(ctx, body)
	default:
		c.announce(byAcquire, c.drawSlots())
		var lease *lockkeeper.Lease
		if lease, err = c.lock(c.options).Acquire(ctx); err == nil {
			_ = body(ctx, lease)
			_ = lease.Release(ctx) // a loss is in the journal
		}
	}

	if !wasServed {
		c.noteFailure(err)
	}

	if ticket != "" {
		c.adopt(ticket)
	}
}

func (c *caller) drawOptions() {
	c.options = []lockkeeper.Option{lockkeeper.WithMaxWait(c.load.MaxWait), lockkeeper.WithMaxHold(c.load.MaxHold)}
	if c.scene.Replicas == withReplicas {
		c.options = append(c.options, lockkeeper.WithReplicas(1))
	}

	if c.load.Varied {
		ttl := sceneTTL + time.Duration(c.rng.IntN(3))*500*time.Millisecond
		c.options = append(c.options, lockkeeper.WithTTL(ttl), lockkeeper.WithLabel(fmt.Sprint(c.w.Name, " job ", c.rng.IntN(3))))
	}

	c.innerOptions = append(slices.Clone(c.options), lockkeeper.Reentrant())
	switch {
	case c.load.Expiry > 0: // such a lock can't be reentrant itself
		c.options = append(c.options, lockkeeper.WithExpiry(c.load.Expiry))
	case c.load.Use == reentrantUse:
		c.options = c.innerOptions
	}
}

// drawSlots returns the kind of each lock of a call, as in lockSpec. Some calls among readers are writers,
// and so are a few in the queue of a semaphore.
func (c *caller) drawSlots() (slots []int) {
	if c.load.Kind == readersKind && c.rng.IntN(4) == 0 || c.load.Kind == semaphoreKind && c.scene.Situation == queue && c.rng.IntN(8) == 0 {
		return []int{0}
	}

	for _, lock := range c.load.Locks {
		slots = append(slots, lock.Slots)
	}

	return slots
}

// announce writes down that a call begins.
func (c *caller) announce(how string, slots []int) {
	if c.load.Kind == allKind && how != byTry {
		how = byAll
	}

	c.parts = nil
	for i, spec := range c.load.Locks {
		part := &call{w: c.w, id: c.w.calls.Add(1), spec: spec, how: how, slots: slots[i]}
		part.note(event{What: asks, Text: how, Slots: part.slots})
		c.parts = append(c.parts, part)
	}
}

func (c *caller) lock(options []lockkeeper.Option) *lockkeeper.Lock {
	var locks []*lockkeeper.Lock
	for _, part := range c.parts {
		locks = append(locks, part.lockWith(options))
	}

	if c.load.Kind == allKind {
		return c.w.client.All(locks...)
	}

	return locks[0]
}

func (c *caller) noteFailure(err error) {
	if k := kindOf(err); k == "" || k == unknown || k == kindClosed {
		c.parts[0].reportViolation("call returned without a lease: %v", err)
	}

	for _, part := range c.parts {
		part.note(event{What: failed, Text: string(kindOf(err)), Error: refusalOf(err), Detail: inOneLine(err)})
	}
}

// inOneLine returns the text of an error, which for All may have a line for each lock.
func inOneLine(err error) string { return strings.ReplaceAll(fmt.Sprint(err), "\n", "; ") }

// use works under a lease. It returns the ticket if it has passed the lease on.
func (c *caller) use(ctx context.Context, lease *lockkeeper.Lease) (ticket string) {
	if c.load.Use != ticketUse {
		c.hold(lease, c.drawWork())
		return ""
	}

	if !c.hold(lease, sceneWork/2) {
		return ""
	}

	from := monotonic()
	ticket, err := lease.Pass(ctx, ticketTTL)
	for _, part := range c.parts {
		if err != nil {
			part.note(event{What: notPassed, At: from, Until: monotonic(), Detail: inOneLine(err)})
			continue
		}

		part.note(event{What: passed, Text: ticketOf(part, ticket), Slots: part.slots, Until: from + int64(ticketTTL-ticketTTL/10)})
	}

	return ticket
}

// ticketOf names a ticket in the journal, where that of All counts as one for each lock.
func ticketOf(part *call, ticket string) string { return ticket + " for " + part.spec.Name }

// drawWork returns how long a holder works. Some overstay their WithMaxHold, or their first expiry.
func (c *caller) drawWork() time.Duration {
	switch limit := max(c.load.MaxHold, c.load.Expiry); {
	case c.scene.Situation == slotMoves:
		return time.Duration(c.scene.Until - monotonic())
	case limit > 0 && c.rng.IntN(4) == 0:
		return limit + sceneWork
	}

	return sceneWork
}

// hold keeps a lease for a time, and reports whether it has lasted.
func (c *caller) hold(lease *lockkeeper.Lease, work time.Duration) bool {
	at := monotonic()
	if lease.Err() != nil {
		for _, part := range c.parts {
			part.note(event{At: at, What: stale, Fence: uint64(lease.Of(part.spec.Name).Fence())})
		}

		return false
	}

	for _, part := range c.parts {
		part.begin(lease.Of(part.spec.Name), at)
	}

	if c.load.Kind == allKind {
		c.parts[0].note(event{What: slotOfAll, Slot: lease.Slot()})
	}

	extendHalfway := func(lease *lockkeeper.Lease) {
		if c.load.Expiry > 0 {
			c.parts[0].rest(context.Background(), lease, at+int64(work/2))
			c.moveExpiry(lease)
		}
	}
	if c.load.Use == reentrantUse {
		c.reenter(lease, extendHalfway)
	} else {
		extendHalfway(lease)
	}

	c.parts[0].rest(context.Background(), lease, at+int64(work))
	for _, part := range c.parts {
		part.finish(lease.Of(part.spec.Name))
	}

	return lease.Err() == nil
}

// reenter asks for the lock once more, under its lease, and calls use with the inner lease.
func (c *caller) reenter(outer *lockkeeper.Lease, use func(inner *lockkeeper.Lease)) {
	ctx, cancel := outer.Bind(context.Background())
	defer cancel()

	from := monotonic()
	inner, err := c.lock(c.innerOptions).Acquire(ctx)
	if err != nil {
		if outer.Err() == nil {
			c.parts[0].note(event{What: notReentered, At: from, Until: monotonic(), Detail: inOneLine(err)})
		}

		return
	}

	c.parts[0].note(event{What: reentered})
	use(inner)
	_ = inner.Release(ctx) // a loss concerns the outer lease too
}

// adopt tries a ticket until the answer is final, and works under its lease. If the replicas are
// going to hang, it waits for that.
func (c *caller) adopt(ticket string) {
	if c.scene.Situation == replicasHang {
		pauseUntil(context.Background(), c.scene.faultAt()+int64(100*time.Millisecond))
	}

	var slots []int
	for _, part := range c.parts {
		slots = append(slots, part.slots)
	}

	for {
		c.announce(byTry, slots)
		for _, part := range c.parts {
			part.note(event{What: adopts, Text: ticketOf(part, ticket)})
		}

		ctx, cancel := context.WithTimeout(context.Background(), sceneMaxWait)
		lease, err := c.w.client.Adopt(ctx, ticket, c.options...)
		cancel()
		if err == nil {
			c.hold(lease, c.drawWork())
			_ = lease.Release(context.Background()) // a loss is in the journal
			return
		}

		c.noteFailure(err)
		if kindOf(err) != kindUnavailable || monotonic() > c.scene.Until {
			return
		}

		time.Sleep(50 * time.Millisecond)
	}
}
