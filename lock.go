package lockkeeper

import (
	"cmp"
	"crypto/rand"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Lock describes a named lock and its options. It is stateless, uses no Redis resources by itself, and is safe for
// concurrent use. Reuse a Lock that you acquire often.
type Lock struct {
	c          *Client
	name       string
	keys       lockproto.Keys
	batchers   *lockBatchers
	obtain     obtainFunc       // acquires a lease according to the lock's kind and options
	source     source           // where the lock comes from: the queue on the server, or a ticket of Lease.Pass
	options    core.HoldOptions // the TTL, the margin and the label
	ttl        lockproto.Millis // the TTL, encoded for the scripts
	queueTerms queueTerms       // the arguments for joining the wait queue
	maxWait    time.Duration
	maxHold    time.Duration
	expiry     time.Duration
	// replicas is the number of replicas that must acknowledge an acquisition.
	replicas int
	// failsOnTooFew makes a waiting call return an error if fewer replicas have the lock.
	failsOnTooFew bool
	isReentrant   bool
	sharing       sharing // whether it is a mutex, or shared as a semaphore or by readers
	parts         []*Lock // for All: its locks, sorted by name; such a lock has no keys of its own
	err           error   // an invalid name or option; the first use returns it
}

// Mutex returns an exclusive lock. It is stored as a Redis string at prefix + name, so it is mutually exclusive with
// any client that locks the same key with SET key value NX PX.
//
// The name must be non-empty and at most 512 bytes, including the prefix. Braces are allowed only as a Redis Cluster
// hash tag: "{user:7}:cart" is valid, but "a}b" is not. If the name or an option is invalid, the first use of the
// lock fails with [ErrInvalid] without contacting Redis.
func (c *Client) Mutex(name string, opts ...Option) *Lock { return c.newLock(name, sharing{}, opts) }

func (c *Client) newLock(name string, s sharing, opts []Option) *Lock {
	l := new(Lock)
	*l = c.lockTemplate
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

// prepareLockTemplate builds the mutex without a name and options that newLock copies.
func (c *Client) prepareLockTemplate() {
	l := Lock{c: c, batchers: &c.batchers.mutex, source: queueSource{}, replicas: c.cfg.Replicas}
	l.options.Terms = core.Terms{TTL: c.cfg.TTL, Margin: c.cfg.margin(c.cfg.TTL)}
	l.options.Label = c.cfg.Label
	l.complete()
	c.lockTemplate = l
}

// complete sets the fields that follow from the options: the encoded arguments of requests, and obtain.
func (l *Lock) complete() {
	l.fail(l.checkExpiryOptions())
	if l.source == (queueSource{}) { // a ticket needs the whole TTL, to outlast an outage during Adopt
		l.options.Terms = l.options.Terms.Limited(l.maxHold)
	}

	terms := l.options.Terms
	// A handoff uses a short margin, which must not replace one that the caller relies on.
	l.options.WholeMargin = (l.c.cfg.Margin > 0 || l.holdLimit().After > 0) && terms.Handoff().Margin < terms.Margin
	if terms != l.c.lockTemplate.options.Terms {
		l.ttl = lockproto.MillisOf(terms.TTL)
		l.queueTerms.newcomer = lockproto.NewQueueTerms(terms, l.c.cfg.MaxQueue, l.c.channelPrefix())
		l.queueTerms.formerHolder = lockproto.NewQueueTerms(terms, 0, l.c.channelPrefix())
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

// holdLimit returns the limit of WithExpiry or WithMaxHold.
func (l *Lock) holdLimit() core.HoldLimit {
	if l.hasExpiry() {
		return core.HoldLimit{After: l.expiry, IsMovable: true}
	}

	return core.HoldLimit{After: l.maxHold}
}

// fail keeps the first error.
func (l *Lock) fail(err error) {
	l.err = cmp.Or(l.err, err)
}

// lockOfKey describes a lock by its key alone.
func (c *Client) lockOfKey(key string, s sharing) *Lock {
	l := c.lockTemplate
	l.name = key
	l.keys = lockproto.KeysOf(key)
	l.setSharing(s)
	return &l
}

// setSharing gives a semaphore or a reader's lock its own scripts and keys. It does nothing for a mutex.
func (l *Lock) setSharing(s sharing) {
	if s.isSharer {
		l.sharing = s
		l.batchers = &l.c.batchers.sharer
		l.keys = l.keys.ForSharer()
	}
}

// key returns the lock's key on the server: the prefix and the name.
func (l *Lock) key() string { return l.keys.Lock() }

// newOwner returns a new owner, which identifies one hold and prefixes the lock's value. It contains the client ID, a
// dot, 130 random bits and a suffix for the kind of lock.
func (l *Lock) newOwner() string { return l.ownerWith(rand.Text()) }

func (l *Lock) ownerWith(token string) string {
	return script.ValueMark + l.c.id + "." + token + l.sharing.ownerSuffix()
}

// A lockOwner is an owner of one lock. The owner alone is not unique, because the locks of All can have the same.
type lockOwner struct{ key, owner string }

// bareOwner returns an owner without the text around it in a lock's value.
func bareOwner(owner string) string { return owner[len(script.ValueMark) : len(owner)-1] }
