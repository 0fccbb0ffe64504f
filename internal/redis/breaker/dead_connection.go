package breaker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Redis client may keep using a dead connection while its other connections work. The breaker detects this when a
// request gets no reply but later ones do, and calls Client.Bypass so that the adapter avoids that connection.

// startBypassLocked calls Client.Bypass in the background, with the key and the context values of a request.
func (b *Breaker) startBypassLocked(ctx context.Context, key string) {
	if b.client.Bypass == nil || b.isBypassing || b.Failure() != nil {
		return
	}

	b.isBypassing = true
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.connectTime())
	go func() {
		defer cancel()

		_ = script.Catch(func() error { // regular requests report the client's panics
			b.client.Bypass(limited, key)
			return nil
		})
		<-limited.Done() // wait out the timeout, so that a failing Bypass is not retried immediately
		b.mu.Lock()
		defer b.mu.Unlock()

		b.isBypassing = false
	}()
}

// rounds detects requests that were overtaken by later ones, without a timer or a list. It divides time into rounds,
// and counts the in-flight requests of the last two.
type rounds struct {
	number            int
	began             time.Time
	current, previous int // in-flight requests by round
}

// join records a request, and returns its round.
func (r *rounds) join() int {
	r.current++
	return r.number
}

// leave records the end of a request.
func (r *rounds) leave(round int) {
	switch round {
	case r.number:
		r.current--
	case r.number - 1:
		r.previous--
	}
}

// hasOvertaken handles the reply to a request from the given round. If that round is current and has lasted for length,
// it starts a new one, and reports whether a request from the previous round is still in flight.
func (r *rounds) hasOvertaken(round int, now time.Time, length time.Duration) bool {
	if round != r.number || now.Sub(r.began) < length {
		return false
	}

	hasOlderRequest := r.previous > 0
	*r = rounds{number: r.number + 1, began: now, previous: r.current}
	return hasOlderRequest
}
