package users

import (
	"crypto/hmac"
	"crypto/sha256"
	"maps"
	"slices"
	"time"
)

// Two limits apply to each client, which is a pair of an IP address and a username. The backoff after failed logins
// limits bcrypt checks, but lets a logged-in user's password through. The guess limit covers that password too.
const (
	freeTries = 3           // failed logins before the backoff starts
	maxBlock  = time.Minute // longest backoff

	maxGuesses  = 100 // different passwords per guessWindow
	guessWindow = 15 * time.Minute

	maxClients = 10_000 // size at which a table of clients evicts entries
)

// A fingerprint is a keyed hash that identifies a password without storing it.
type fingerprint [8]byte

// fingerprintOf includes the user's secret, because a rejected password may be valid after that changes. u may be nil.
func (a *Authenticator) fingerprintOf(u *user, password string) fingerprint {
	mac := hmac.New(sha256.New, a.fingerprintKey)
	if u != nil {
		mac.Write([]byte(u.secret + " "))
	}

	mac.Write([]byte(password))
	return fingerprint(mac.Sum(nil))
}

// limitGuesses counts a password, and returns how long the client must wait if it has tried too many.
func (a *Authenticator) limitGuesses(client string, u *user, password fingerprint) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()

	switch {
	case u == nil:
		return a.unknownUserGuesses.add(client, password, time.Now())
	case u.hashed:
		return a.guesses.add(client, password, time.Now())
	}

	return 0 // tokens are infeasible to guess
}

// A guessTable tracks the different passwords that each client has sent recently.
type guessTable map[string]*guesses

type guesses struct {
	passwords []fingerprint // at most maxGuesses+1
	expires   time.Time
}

// add records a password. If the client has exceeded maxGuesses, it returns the time left in the client's window.
func (t guessTable) add(client string, password fingerprint, now time.Time) time.Duration {
	g := t[client]
	if g == nil && len(t) >= maxClients {
		t.evict(now)
	}

	if g == nil || !now.Before(g.expires) {
		g = &guesses{expires: now.Add(guessWindow)}
		t[client] = g
	}

	if len(g.passwords) <= maxGuesses && !slices.Contains(g.passwords, password) {
		g.passwords = append(g.passwords, password)
	}

	if len(g.passwords) > maxGuesses {
		return g.expires.Sub(now)
	}

	return 0
}

// evict removes the expired clients or, if there are none, the client with the fewest guesses.
func (t guessTable) evict(now time.Time) {
	maps.DeleteFunc(t, func(_ string, g *guesses) bool { return !now.Before(g.expires) })
	if len(t) < maxClients {
		return
	}

	var victim string
	var fewest *guesses
	for client, g := range t {
		if fewest == nil || len(g.passwords) < len(fewest.passwords) {
			victim, fewest = client, g
		}
	}

	delete(t, victim)
}

// A failure tracks a client's consecutive failed logins.
type failure struct {
	count    int
	until    time.Time     // password checks are blocked until this time
	rejected []fingerprint // the latest maxGuesses wrong passwords
}

// isRepeatedFailure reports whether a client has used up its free tries, and has already failed with this password.
func (a *Authenticator) isRepeatedFailure(client string, password fingerprint) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	f := a.failures[client]
	return f != nil && f.count >= freeTries && slices.Contains(f.rejected, password)
}

// blocked returns how long a client has to wait until its next password is checked.
func (a *Authenticator) blocked(client string) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()

	if f := a.failures[client]; f != nil {
		return time.Until(f.until)
	}

	return 0
}

// record counts a failed login, or resets the count after a successful one. After freeTries failures, the client is
// blocked for one second. Each further failure doubles that, up to maxBlock.
func (a *Authenticator) record(client string, password fingerprint, succeeded bool) {
	a.mu.Lock()
	defer a.mu.Unlock()

	if succeeded {
		delete(a.failures, client)
		return
	}

	f := a.failures[client]
	if f == nil {
		for old, f := range a.failures {
			if len(a.failures) >= maxClients && time.Since(f.until) > maxBlock {
				delete(a.failures, old)
			}
		}

		f = &failure{}
		a.failures[client] = f
	}

	f.rejected = append(f.rejected, password)
	f.rejected = f.rejected[max(0, len(f.rejected)-maxGuesses):]
	f.count++
	if f.count >= freeTries {
		f.until = time.Now().Add(min(maxBlock, time.Second<<min(f.count-freeTries, 10)))
	}
}
