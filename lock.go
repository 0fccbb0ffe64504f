package lockkeeper

import (
	"context"
	"crypto/rand"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Lock describes what to hold. It has no state, costs nothing on the server,
// and is safe for concurrent use; one that is used often is worth keeping.
type Lock struct {
	c       *Client
	name    string
	keys    [6]string // lock, fence counter, line, places; for a sharer also those of the group
	scripts *lockScripts
	kind    core.Kind
	ttl     string // kind.Terms.TTL in ms, as the scripts take it
	label   string
	places  [4]string // the scripts' arguments for a place, see placeOf
	maxWait time.Duration
	maxHold time.Duration
	// replicas is how many replicas must have the lock before a lease counts.
	replicas int
	// failsOnTooFew makes a waiting call return an error if they do not.
	failsOnTooFew bool
	isReentrant   bool
	sharing       sharing
	parts         []*Lock // of All, by name; such a lock has no keys of its own
	ticket        string  // the owner from which Adopt takes the lock
	err           error   // an invalid name or option; the first use returns it
}

// An Option changes one lock.
type Option interface{ apply(*Lock) }

type option func(*Lock)

func (f option) apply(l *Lock) { f(l) }

// WithTTL sets the lock's TTL instead of Config.TTL, with the same rules, but 0 is invalid. If
// Config.Margin is too large for this TTL, the default margin is used.
func WithTTL(ttl time.Duration) Option {
	return option(func(l *Lock) {
		l.fail(checkTTL(ttl))
		l.fail(checkPause(l.c.cfg.FailoverPause, ttl))
		l.kind.Terms = core.Terms{TTL: ttl, Margin: l.c.cfg.margin(ttl)}
	})
}

// WithLabel sets the holder's name for people instead of Config.Label.
func WithLabel(label string) Option {
	return option(func(l *Lock) {
		l.fail(checkLabel(label))
		l.label = label
	})
}

// WithMaxWait bounds each Acquire: after d it returns an error that matches
// ErrHeld (or ErrUnavailable) and context.DeadlineExceeded. 0 waits for as long as
// the context allows.
func WithMaxWait(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max wait %s: it can't be negative", d))
		}
		l.maxWait = d
	})
}

// WithMaxHold limits each lease to d from its grant on. Then the lease is lost, even if Redis works, and the
// work has the margin to stop. 0 is no limit.
func WithMaxHold(d time.Duration) Option {
	return option(func(l *Lock) {
		if d < 0 {
			l.fail(invalidf("max hold %s: it can't be negative", d))
		}
		l.maxHold = d
	})
}

// fail keeps the first error.
func (l *Lock) fail(err error) {
	if l.err == nil {
		l.err = err
	}
}

// Mutex describes a lock that at most one holder has at a time. Its key is prefix
// + name, a plain string: a client in any language that uses SET key value NX PX
// on it excludes us and is excluded by us.
//
// The name is not empty and has at most 512 bytes with the prefix. Braces are allowed as a Redis
// Cluster hash tag only: "{user:7}:cart", not "a}b". An invalid name or option is an error that matches
// ErrInvalid at the first use, before anything is sent.
func (c *Client) Mutex(name string, opts ...Option) *Lock {
	l := new(Lock)
	*l = c.plain
	l.name = name
	keys, err := keysOf(c.cfg.Prefix, name)
	copy(l.keys[:], keys[:])
	l.err = err
	for _, o := range opts {
		if o != nil {
			o.apply(l)
		}
	}
	l.complete()
	return l
}

// preparePlainLock describes the client's mutex without a name and options, which every lock begins as.
func (c *Client) preparePlainLock() {
	l := Lock{c: c, scripts: &c.mutexScripts, label: c.cfg.Label, replicas: c.cfg.Replicas}
	l.kind.Terms = core.Terms{TTL: c.cfg.TTL, Margin: c.cfg.margin(c.cfg.TTL)}
	l.complete()
	c.plain = l
}

// complete derives what the requests need from the options.
func (l *Lock) complete() {
	l.kind.Label = l.label
	l.kind.WholeMargin = (l.c.cfg.Margin > 0 || l.maxHold > 0) && l.kind.Terms.HandOff().Margin < l.kind.Terms.Margin
	if l.kind.Terms != l.c.plain.kind.Terms {
		l.ttl = millis(l.kind.Terms.TTL)
		l.describePlaces()
	}
}

// millis returns a duration as the scripts take it.
func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

// lockOfKey describes a lock by its key alone.
func (c *Client) lockOfKey(key string, s sharing) *Lock {
	l, keys := c.plain, core.LockKeys(key)
	l.name = key
	copy(l.keys[:], keys[:])
	return l.asSharer(s)
}

// scriptKeys returns the lock's keys as its scripts take them.
func (l *Lock) scriptKeys() []string { return l.c.pauseKeys.appendTo(l.keys[:l.scripts.keyCount]) }

// keysOf returns the keys of a name, all in one cluster slot: the lock, its fence
// counter, its line, and the places there.
func keysOf(prefix, name string) (keys [4]string, err error) {
	key := prefix + name
	switch {
	case name == "":
		return keys, invalidf("empty name")
	case len(key) > maxNameBytes:
		return keys, invalidf("name of %d bytes with its prefix: at most %d", len(key), maxNameBytes)
	case core.IsDerived(key):
		return keys, invalidf("name %q: names that end in %s, %s or %s are reserved", name, core.FenceSuffix, core.LineSuffix, core.PlacesSuffix)
	case strings.ContainsAny(key, "{}") && core.HashTag(key) == "":
		return keys, invalidf("name %q: braces must form a hash tag, as in \"{user:7}:cart\"", name)
	case isTag(key):
		return keys, invalidf("name %q: a key that is a hash tag and nothing else would share its line with the key %q", name, key[1:len(key)-1])
	}
	return core.LockKeys(key), nil
}

// isTag reports whether the key is a hash tag and nothing else. Its derived keys would be those of the
// name between the braces. A prefix without braces rules that out.
func isTag(key string) bool {
	return key[0] == '{' && strings.IndexByte(key, '}') == len(key)-1
}

// Try takes the lock if it is free, in one round trip, and does not wait. If the lock is held, the
// error matches ErrHeld and names the holder. If Redis gave no usable answer, it matches
// ErrUnavailable, and a lock that the request may have taken is given back in the background.
//
// It blocks for at most 3 s or until ctx's deadline. If the server is silent for half a second, Try asks
// again, because another server may have taken over. Cancelling ctx does not interrupt a request that is
// on its way; a deadline does. On a slow link, a lock that waits for replicas has up to 6 s more for that,
// within ctx's deadline.
func (l *Lock) Try(ctx context.Context) (*Lease, error) { return l.acquire(ctx, manner{}) }

// Acquire takes the lock, and waits for it while it has another holder or Redis can't be
// reached. ctx bounds the wait, never the hold. When the wait ends without
// the lock, the error matches ctx's error (or context.DeadlineExceeded for
// WithMaxWait) and ErrHeld, or ErrUnavailable if Redis gave no usable answer in the
// end. A refusal that waiting can't mend, such as a missing right, is returned at
// once.
//
// When ctx ends, Acquire returns at once, but it waits for its first request, for half a second at
// most. If a request that is still on its way takes the lock, it is given back.
//
// Waiters are served in the order in which they came, see "Waiting" in the package's documentation. If
// the line is full, the error matches ErrQueueFull and ErrHeld.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, manner{wait: true})
}

// Do acquires the lock, runs fn while it is held, and releases it when fn has
// returned or panicked. fn's context ends, with the cause, when ctx does and before
// the lock can be lost; fn should return soon then.
//
// Do returns nil only if fn returned nil and the lock was held until then. If the
// lease was lost, the error matches ErrLost, and fn's error as well. A release that
// Redis did not answer is no error: the work was done under the lock, and the TTL
// frees it.
func (l *Lock) Do(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) error {
	if fn == nil {
		return invalidf("nil function")
	}
	if !l.c.enter() {
		return ErrClosed
	}
	defer l.c.done()
	lease, err := l.acquire(ctx, manner{wait: true, body: true})
	if err != nil {
		return err
	}
	return lease.run(ctx, fn)
}

// newOwner returns a new owner as the lock's value begins with it: the client's id, a
// dot, 130 random bits, and the mark of a sharer.
func (l *Lock) newOwner() string {
	return script.ValueMark + l.c.id + "." + rand.Text() + l.sharing.ownerEnd()
}

// bareOwner returns an owner without the text around it in a lock's value.
func bareOwner(owner string) string { return owner[len(script.ValueMark) : len(owner)-1] }
