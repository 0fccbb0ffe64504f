package breaker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Redis client may go on using one dead connection while its others work. The gate notices that when a request stays
// unanswered although later ones get answers. It then calls Client.Bypass, so that the adapter avoids that connection.

// startBypassLocked calls Client.Bypass in the background, with the key and the context values of a request.
func (b *Breaker) startBypassLocked(ctx context.Context, key string) {
	if b.client.Bypass == nil || b.isBypassing || b.Failure() != nil {
		return
	}

	b.isBypassing = true
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.connectTime())
	go func() {
		defer cancel()

		_ = script.Catch(func() error { // the requests return a panic of the client
			b.client.Bypass(limited, key)
			return nil
		})
		<-limited.Done() // wait out the timeout, so that a failing Bypass is not called again at once
		b.mu.Lock()
		defer b.mu.Unlock()

		b.isBypassing = false
	}()
}

// rounds finds requests that later ones have overtaken, without a timer or a list. It divides time into rounds, and counts
// the requests of the last two that are still on their way.
type rounds struct {
	number            int
	began             time.Time
	current, previous int // the unanswered requests of this round, and of the one before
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

// hasOvertaken is called for an answer to a request of the given round. If that is the current round, and it has lasted
// for length, hasOvertaken begins the next round, and reports whether a request of the previous round is still
// unanswered.
func (r *rounds) hasOvertaken(round int, now time.Time, length time.Duration) bool {
	if round != r.number || now.Sub(r.began) < length {
		return false
	}

	hasOlderRequest := r.previous > 0
	*r = rounds{number: r.number + 1, began: now, previous: r.current}
	return hasOlderRequest
}
