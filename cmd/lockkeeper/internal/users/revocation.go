package users

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/web"
)

// recheckInterval is how often a long request, such as an event stream, is authenticated again.
const recheckInterval = time.Second

// serveUntilRevoked passes u's request to next, and cancels it if its password or token stops being valid.
func (a *Authenticator) serveUntilRevoked(next http.Handler, w http.ResponseWriter, r *http.Request, u *user) {
	var watcher sync.WaitGroup
	defer watcher.Wait()

	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()

	watched := r.Clone(ctx) // next may modify the headers
	watcher.Go(func() {
		a.awaitRevocation(watched, u)
		cancel()
	})
	next.ServeHTTP(w, web.WithUser(r.WithContext(ctx), u.name, u.mayAct))
}

// awaitRevocation returns when the request is canceled, or its credential is no longer valid.
func (a *Authenticator) awaitRevocation(r *http.Request, u *user) {
	for u != nil {
		select {
		case <-time.After(recheckInterval):
			u = a.recheck(r, u)
		case <-r.Context().Done():
			return
		}
	}
}

// recheck is like login for a request that has already logged in as u, so it doesn't count as a password guess.
func (a *Authenticator) recheck(r *http.Request, u *user) *user {
	current := a.find(u.name)
	if current != nil && current.secret == u.secret {
		return current
	}

	_, password, isBasic := r.BasicAuth()
	if !isBasic {
		return a.byToken(u.secret) // its user may have been renamed
	}

	select {
	case a.hashing <- struct{}{}:
		defer func() { <-a.hashing }()
	case <-r.Context().Done():
		return nil
	}

	return a.check(current, password) // the same password may have a new hash
}
