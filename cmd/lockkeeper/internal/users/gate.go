package users

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Authenticator passes on only the requests of users.
type Authenticator struct {
	File string // path of the file with the users; "" if only a proxy lets users in
	Log  *slog.Logger

	// Header is the header in which a proxy names the user that it has let in. It counts only if the request comes
	// from one of Proxies. Such a user may look, or has the rights in the file.
	Header  string
	Proxies []netip.Prefix

	mu       sync.Mutex
	users    map[string]*user
	logins   map[string][sha256.Size]byte // hashes of the last right password and the secret, by user: quicker to check than bcrypt
	version  fileVersion                  // of the file when it was last read
	checked  time.Time                    // when the file was last checked for changes
	failures map[string]*failure          // by client: address and name
	hashing  chan struct{}                // full while a password is checked, since a bcrypt hash takes a lot of CPU time
}

// A failure counts the wrong passwords of a client in a row.
type failure struct {
	times int
	until time.Time // no password is checked before
}

// A fileVersion changes with the file. It is zero if there is no file.
type fileVersion struct {
	modified time.Time
	size     int64
}

func versionOf(file string) fileVersion {
	info, err := os.Stat(file)
	if err != nil {
		return fileVersion{}
	}

	return fileVersion{info.ModTime(), info.Size()}
}

// Open reads the file, if there is one.
func (g *Authenticator) Open() error {
	g.failures, g.hashing = make(map[string]*failure), make(chan struct{}, 1)
	if g.File == "" {
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	return g.readLocked()
}

// readLocked replaces the users by those in the file. If it can't be used, they stay as they were.
func (g *Authenticator) readLocked() error {
	g.version = versionOf(g.File)
	users, err := read(g.File)
	if err != nil {
		return err
	}

	g.users, g.logins = users, make(map[string][sha256.Size]byte)
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if digest := resemblesDigest(users[name].secret); digest != "" {
			g.Log.Warn("serve: a user's secret looks like a hash, but is treated as a plaintext token; "+
				"if it is a password hash, replace the line with one from: lockkeeper serve user NAME", "user", name, "resembles", digest)
		}
	}

	return nil
}

// find returns the user with a name, or nil. At most once a second, it checks whether the file has changed.
func (g *Authenticator) find(name string) *user {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.File != "" && time.Since(g.checked) > time.Second {
		g.checked = time.Now()
		if versionOf(g.File) != g.version {
			if err := g.readLocked(); err != nil {
				g.Log.Error("serve: can't reload the users file; keeping the previous users", "error", err)
			} else {
				g.Log.Info("serve: reloaded the users file", "users", len(g.users))
			}
		}
	}

	return g.users[name]
}

// Authenticate passes on the requests of users, and refuses all others.
func (g *Authenticator) Authenticate(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if name := g.proxyUser(r); name != "" {
			u := g.find(name)
			next.ServeHTTP(w, web.WithUser(r, name, u != nil && u.mayAct))
			return
		}

		u, wait := g.login(r)
		switch {
		case u != nil:
			next.ServeHTTP(w, web.WithUser(r, u.name, u.mayAct))
		case wait > 0:
			seconds := math.Ceil(wait.Seconds())
			w.Header().Set("Retry-After", fmt.Sprint(seconds))
			http.Error(w, fmt.Sprintf("too many failed logins; try again in %.0f s", seconds), http.StatusTooManyRequests)
		case g.File == "":
			http.Error(w, "authentication required: open the dashboard through the proxy", http.StatusForbidden)
		default:
			w.Header().Set("WWW-Authenticate", `Basic realm="Lockkeeper", charset="UTF-8"`)
			http.Error(w, "authentication required: log in with a user name and password, or send a token", http.StatusUnauthorized)
		}
	})
}

// proxyUser returns the name of the user that a proxy has let in, or "".
func (g *Authenticator) proxyUser(r *http.Request) string {
	values := r.Header.Values(g.Header)
	if g.Header == "" || len(values) != 1 || len(values[0]) > maxName {
		return ""
	}

	from := address(r)
	for _, proxy := range g.Proxies {
		if proxy.Contains(from) {
			return text.Line(values[0])
		}
	}

	return ""
}

// maxName is the length of the longest name that a proxy may give a user.
const maxName = 200

// address returns the IP address that a request comes from.
func address(r *http.Request) netip.Addr {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // over TCP, it is always valid
	return from.Addr().Unmap()
}

// login returns the user whose password or token a request has, or nil. After wrong passwords, wait is the time until
// the next one is checked.
func (g *Authenticator) login(r *http.Request) (u *user, wait time.Duration) {
	name, password, isBasic := r.BasicAuth()
	u = g.find(name)
	if !isBasic {
		if kind, token, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.EqualFold(kind, "Bearer") {
			return g.byToken(token), 0 // a token can't be guessed, so a wrong one needs no wait
		}

		return nil, 0
	}

	if g.isKnown(u, password) {
		return u, 0
	}

	select {
	case g.hashing <- struct{}{}:
		defer func() { <-g.hashing }()
	case <-r.Context().Done():
		return nil, 0
	}

	client := address(r).String() + " " + name
	if wait := g.blocked(client); wait > 0 {
		return nil, wait
	}

	u = g.check(u, password)
	g.record(client, u != nil)
	return u, 0
}

// byToken returns the user with a token, or nil. It compares all tokens, so that its time tells nothing about them.
func (g *Authenticator) byToken(token string) (found *user) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for _, u := range g.users {
		if !u.hashed && isSame(u.secret, token) {
			found = u
		}
	}

	return found
}

func isSame(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b))
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}

// isKnown reports whether the user has logged in with this password before.
func (g *Authenticator) isKnown(u *user, password string) bool {
	if u == nil {
		return false
	}

	sum := sha256.Sum256([]byte(u.secret + password))
	g.mu.Lock()
	defer g.mu.Unlock()

	known, ok := g.logins[u.name]
	return ok && subtle.ConstantTimeCompare(known[:], sum[:]) == 1
}

// dummyHash is checked if no user has the name, so that the refusal takes as long as for a wrong password.
var dummyHash = sync.OnceValue(func() []byte {
	hash, _ := bcrypt.GenerateFromPassword([]byte(rand.Text()), hashCost) // only a long password is an error
	return hash
})

// check returns the user if the password is right, and nil if not. While it waited for its turn, another request may
// have logged in with the same password.
func (g *Authenticator) check(u *user, password string) *user {
	switch {
	case u == nil:
		_ = bcrypt.CompareHashAndPassword(dummyHash(), []byte(password))
		return nil
	case !u.hashed && !isSame(u.secret, password):
		return nil
	case u.hashed && !g.isKnown(u, password) && bcrypt.CompareHashAndPassword([]byte(u.secret), []byte(password)) != nil:
		return nil
	}

	g.mu.Lock()
	defer g.mu.Unlock()

	g.logins[u.name] = sha256.Sum256([]byte(u.secret + password))
	return u
}

const (
	freeTries   = 3           // wrong passwords before a client has to wait
	maxBlock    = time.Minute // longest wait
	maxFailures = 10_000      // clients from which on old failures are forgotten
)

// blocked returns how long a client has to wait until its next password is checked.
func (g *Authenticator) blocked(client string) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()

	if f := g.failures[client]; f != nil {
		return time.Until(f.until)
	}

	return 0
}

// record counts a wrong password, and forgets the wrong ones after a right one. After freeTries wrong passwords, the
// client has to wait for a second, and each further one doubles that.
func (g *Authenticator) record(client string, right bool) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if right {
		delete(g.failures, client)
		return
	}

	f := g.failures[client]
	if f == nil {
		for old, f := range g.failures {
			if len(g.failures) >= maxFailures && time.Since(f.until) > maxBlock {
				delete(g.failures, old)
			}
		}

		f = &failure{}
		g.failures[client] = f
	}

	if f.times++; f.times >= freeTries {
		f.until = time.Now().Add(min(maxBlock, time.Second<<min(f.times-freeTries, 10)))
	}
}
