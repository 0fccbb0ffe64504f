package lockkeeper

import (
	"crypto/rand"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Lock describes what to hold. It has no state, costs nothing on the server,
// and is safe for concurrent use; one that is used often is worth keeping.
type Lock struct {
	c        *Client
	name     string
	keys     lockproto.Keys
	batchers *lockBatchers
	obtain   obtainFunc
	source   source
	kind     core.Kind
	ttl      lockproto.Millis // kind.Terms.TTL
	label    string
	place    placeTerms
	maxWait  time.Duration
	maxHold  time.Duration
	// replicas is how many replicas must have the lock before a lease counts.
	replicas int
	// failsOnTooFew makes a waiting call return an error if they do not.
	failsOnTooFew bool
	isReentrant   bool
	sharing       sharing
	parts         []*Lock // of All, by name; such a lock has no keys of its own
	err           error   // an invalid name or option; the first use returns it
}

// Mutex describes a lock that at most one holder has at a time. Its key is prefix
// + name, a plain string: a client in any language that uses SET key value NX PX
// on it excludes us and is excluded by us.
//
// The name is not empty and has at most 512 bytes with the prefix. Braces are allowed as a Redis
// Cluster hash tag only: "{user:7}:cart", not "a}b". An invalid name or option is an error that matches
// ErrInvalid at the first use, before anything is sent.
func (c *Client) Mutex(name string, opts ...Option) *Lock { return c.newLock(name, sharing{}, opts) }

func (c *Client) newLock(name string, s sharing, opts []Option) *Lock {
	l := new(Lock)
	*l = c.plain
	l.name = name
	l.keys, l.err = keysOf(c.cfg.Prefix, name)
	l.setSharing(s)
	for _, o := range opts {
		if o != nil {
			o.apply(l)
		}
	}
	if len(opts) > 0 || s.isSharer {
		l.complete()
	}
	return l
}

// preparePlainLock describes the client's mutex without a name and options, which every lock begins as.
func (c *Client) preparePlainLock() {
	l := Lock{c: c, batchers: &c.batchers.mutex, source: lineSource{}, label: c.cfg.Label, replicas: c.cfg.Replicas}
	l.kind.Terms = core.Terms{TTL: c.cfg.TTL, Margin: c.cfg.margin(c.cfg.TTL)}
	l.complete()
	c.plain = l
}

// complete derives from the kind and the options how the lock is obtained, and what its requests need.
func (l *Lock) complete() {
	if l.source == (lineSource{}) { // a ticket needs the whole TTL, to outlast an outage during Adopt
		l.kind.Terms = l.kind.Terms.Limited(l.maxHold)
	}
	terms := l.kind.Terms
	l.kind.Label = l.label
	l.kind.WholeMargin = (l.c.cfg.Margin > 0 || l.maxHold > 0) && terms.HandOff().Margin < terms.Margin
	if terms != l.c.plain.kind.Terms {
		l.ttl = lockproto.MillisOf(terms.TTL)
		l.place.newcomer = lockproto.NewPlaceTerms(terms, l.c.cfg.MaxQueue, l.c.wakePrefix())
		l.place.formerHolder = lockproto.NewPlaceTerms(terms, 0, l.c.wakePrefix())
	}
	l.obtain = obtainExclusive
	if l.sharing.isSharer {
		l.obtain = obtainShared
	}
	if l.needsReplicas() {
		l.obtain = withReplicas(l.obtain)
	}
	if l.isReentrant {
		l.obtain = withReentry(l.obtain)
	}
}

// fail keeps the first error.
func (l *Lock) fail(err error) {
	if l.err == nil {
		l.err = err
	}
}

// lockOfKey describes a lock by its key alone.
func (c *Client) lockOfKey(key string, s sharing) *Lock {
	l := c.plain
	l.name, l.keys = key, lockproto.KeysOf(key)
	l.setSharing(s)
	return &l
}

// setSharing gives a new lock the scripts and keys of a sharer, unless s is that of a mutex.
func (l *Lock) setSharing(s sharing) {
	if s.isSharer {
		l.sharing, l.batchers = s, &l.c.batchers.sharer
		l.keys = l.keys.ForSharer()
	}
}

// key returns the lock's key on the server: the prefix and the name.
func (l *Lock) key() string { return l.keys.Lock() }

// newOwner returns a new owner as the lock's value begins with it: the client's id, a
// dot, 130 random bits, and the mark of a sharer.
func (l *Lock) newOwner() string { return l.ownerWith(rand.Text()) }

func (l *Lock) ownerWith(token string) string {
	return script.ValueMark + l.c.id + "." + token + l.sharing.ownerEnd()
}

// A lockOwner is an owner of one lock. The owner alone is not unique, because the locks of All can have the same.
type lockOwner struct{ key, owner string }

// bareOwner returns an owner without the text around it in a lock's value.
func bareOwner(owner string) string { return owner[len(script.ValueMark) : len(owner)-1] }
