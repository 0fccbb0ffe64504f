package main

import (
	"context"
	"time"
)

// answerWithin is how long a worker waits for news of the loss after a pause, and for the unlock.
const answerWithin = 5 * time.Second

// contextTells is the value of By if a context told the holder.
const contextTells = "its context"

// watchResult is a holder's result after a pause.
type watchResult struct {
	ToldAt      int64  `json:"told_at"`      // when the holder learned of the loss; 0 if never
	By          string `json:"by"`           // the source of that news
	Gaps        []gap  `json:"gaps"`         // the pause is one of them
	UnlockError string `json:"unlock_error"` // of its late unlock
	StillHeld   bool   `json:"still_held"`   // the waiter still had the lock after that unlock
	Note        string `json:"note"`
}

// A gap is a time in which the goroutine that checks the contexts in a loop did not run: the
// process was stopped, or no CPU was free.
type gap struct {
	Until int64 `json:"until"`
	Alive int64 `json:"alive"` // how many live contexts it found after this gap, until the next one
}

// gapFrom is the shortest gap.
const gapFrom = 10 * time.Millisecond

// workHolder takes a lock and keeps it until the process is killed, or until it has watched the
// lock through a pause.
func workHolder(ctx context.Context, l *link, j job, sys system) error {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	h := &hold{name: j.Name, mutex: s.mutex(j.Name)}
	if err := lockFree(ctx, h.mutex); err != nil {
		return err
	}

	h.keep(ctx, j.TTL)
	l.say("held", nil)
	if err := l.hear(ctx, "watch", nil); err != nil {
		return err
	}

	contexts, err := contextsOf(ctx, s, h)
	if err != nil {
		return err
	}

	l.say("watching", nil)
	c := newClock()
	r := watch(c, h, contexts)
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()

	if err := h.mutex.unlock(ctx); err != nil {
		r.UnlockError = err.Error()
	}

	r.StillHeld = s.mutex(j.Name).try(ctx) == errHeld
	l.say("result", r)
	return nil
}

// contextsOf returns the contexts that must end when the lock is lost: that of the hold, and that
// of a function under another lock. Some libraries have none, or only the first.
func contextsOf(ctx context.Context, s session, h *hold) (contexts []context.Context, err error) {
	w, ok := h.mutex.(watched)
	if !ok {
		return nil, nil
	}

	bound, _ := w.boundContext(ctx) // ends with the hold
	contexts = append(contexts, bound)
	d, ok := s.mutex(h.name + ":do").(doer)
	if !ok {
		return contexts, nil
	}

	inside, ended := make(chan context.Context, 1), make(chan error, 1)
	go func() { // ends with the loss of the lock, or with the process
		ended <- d.do(ctx, func(ctx context.Context) {
			inside <- ctx
			<-ctx.Done()
		})
	}()
	select {
	case ctx := <-inside:
		return append(contexts, ctx), nil
	case err := <-ended:
		return nil, err
	}
}

// watch waits until the holder learns of the loss, after a pause.
func watch(c clock, h *hold, contexts []context.Context) watchResult {
	if len(contexts) > 0 {
		return askThroughPause(c, contexts)
	}

	<-h.renewed // a renewal fails, because the lock has expired or has another holder
	r := watchResult{ToldAt: c.now(), By: "the renewal's error"}
	if err := h.believed(); err != nil {
		r.Note = "renewal: " + err.Error()
	}

	return r
}

// askThroughPause checks the contexts in a loop. Already the first check after the pause must find
// them ended. A check that the pause has interrupted does not count: its answer may be older.
func askThroughPause(c clock, contexts []context.Context) watchResult {
	r := watchResult{By: contextTells}
	last := c.now()
	giveUp := last + int64(answerWithin)
	pass := func(until int64) {
		r.Gaps = append(r.Gaps, gap{Until: until})
		giveUp = until + int64(answerWithin)
	}
	for last < giveUp {
		asked := c.now()
		if asked-last > int64(gapFrom) {
			pass(asked)
		}

		alive := int64(0)
		for _, ctx := range contexts {
			if ctx.Err() == nil {
				alive++
			}
		}

		last = c.now()
		switch {
		case alive == 0:
			r.ToldAt = last
			return r
		case last-asked > int64(gapFrom):
			pass(last)
		case len(r.Gaps) > 0:
			r.Gaps[len(r.Gaps)-1].Alive += alive
		}
	}

	r.Note = "the holder did not learn of the loss"
	return r
}

// workWaiter waits for a lock that another process holds, takes it and keeps it.
func workWaiter(ctx context.Context, l *link, j job, sys system) error {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	c := newClock()
	l.say("ready", nil)
	if err := l.hear(ctx, "go", nil); err != nil {
		return err
	}

	h := &hold{name: j.Name, mutex: s.mutex(j.Name)}
	if err := h.mutex.lock(ctx); err != nil {
		return err
	}

	l.say("locked", c.now())
	h.keep(ctx, j.TTL)
	if err := l.hear(ctx, "ask", nil); err != nil {
		return err
	}

	l.say("believes", h.believed() == nil)
	return nil
}

// stallResult is a worker's result for one lock call during a stall.
type stallResult struct {
	LockedAt   int64  `json:"locked_at"` // 0 if it was too late
	Violations int64  `json:"violations"`
	Note       string `json:"note"`
}

// workStall takes one free lock on the coordinator's signal.
func workStall(ctx context.Context, l *link, j job, sys system) error {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}
	defer s.close()

	other, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	c := newClock()
	warm := s.mutex(j.Name + ":warm-up")
	for range 3 {
		if err := lockFree(ctx, warm); err != nil {
			return err
		}

		if err := warm.unlock(ctx); err != nil {
			return err
		}
	}

	if err := lockFree(ctx, other.mutex(j.Name+":other")); err != nil { // connects the other client
		return err
	}

	m := s.mutex(j.Name)
	l.say("ready", nil)
	if err := l.hear(ctx, "go", nil); err != nil {
		return err
	}

	locking, cancel := context.WithCancel(ctx)
	late := time.AfterFunc(j.For, cancel)
	var r stallResult
	err = m.lock(locking)
	switch now := c.now(); {
	case !late.Stop():
		r.Note = "still waiting at the end"
	case err != nil:
		r.Note = err.Error()
	default:
		r.LockedAt = now
		if other.mutex(j.Name).try(ctx) == nil {
			r.Violations++
		}
	}

	l.say("result", r)
	return nil
}
