package lockkeeper

import (
	"sync"
	"time"
)

// An alarm closes a channel at a deadline, for one request after another. Its timer is left running between them, because
// starting a timer often wakes another thread, which costs more than the rest of a request's work in this package.
type alarm struct {
	mu       sync.Mutex
	ended    chan struct{} // nil once it is closed
	deadline time.Time
	timer    *time.Timer
	firesAt  time.Time // zero unless the timer runs
}

// set returns a channel that is closed at the deadline, or by clear.
func (a *alarm) set(deadline time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended, a.deadline = make(chan struct{}), deadline
	if a.firesAt.IsZero() || a.firesAt.After(deadline) {
		a.startTimerLocked()
	}
	return a.ended
}

func (a *alarm) startTimerLocked() {
	a.firesAt = a.deadline
	if a.timer == nil {
		a.timer = time.AfterFunc(time.Until(a.deadline), a.fire)
		return
	}
	a.timer.Reset(time.Until(a.deadline))
}

func (a *alarm) fire() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.firesAt = time.Time{}
	if a.ended != nil && time.Until(a.deadline) > 0 {
		a.startTimerLocked()
		return
	}
	a.clearLocked()
}

func (a *alarm) clear() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clearLocked()
}

func (a *alarm) clearLocked() {
	if a.ended != nil {
		close(a.ended)
		a.ended = nil
	}
}
