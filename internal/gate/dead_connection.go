package gate

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// startBypassLocked calls Client.Bypass in the background, with the key and the context values of a request.
func (g *Gate) startBypassLocked(ctx context.Context, key string) {
	if g.client.Bypass == nil || g.isBypassing || g.Failure() != nil {
		return
	}
	g.isBypassing = true
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.connectTime())
	go func() {
		defer cancel()
		_ = script.Catch(func() error { // the requests return a panic of the client
			g.client.Bypass(limited, key)
			return nil
		})
		<-limited.Done() // a failure is not repeated any sooner
		g.mu.Lock()
		defer g.mu.Unlock()
		g.isBypassing = false
	}()
}

// rounds finds requests that later ones have overtaken, without a timer or a list. It divides time into rounds, and counts
// the requests of the last two that are still on their way.
type rounds struct {
	number            int
	began             time.Time
	current, previous int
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

// hasOvertaken handles the answer to a request of a round. If that has lasted for length, it begins the next one, and reports
// whether a request from before it is still on its way.
func (r *rounds) hasOvertaken(round int, now time.Time, length time.Duration) bool {
	if round != r.number || now.Sub(r.began) < length {
		return false
	}
	isLeft := r.previous > 0
	*r = rounds{number: r.number + 1, began: now, previous: r.current}
	return isLeft
}
