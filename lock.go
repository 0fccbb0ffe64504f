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
	obtain  obtainFunc
	source  source
	kind    core.Kind
	ttl     string // kind.Terms.TTL in ms, as the scripts take it
	label   string
	place   placeArgs
	maxWait time.Duration
	maxHold time.Duration
	// replicas is how many replicas must have the lock before a lease counts.
	replicas int
	// failsOnTooFew makes a waiting call return an error if they do not.
	failsOnTooFew bool
	isReentrant   bool
	sharing       sharing
	parts         []*Lock // of All, by name; such a lock has no keys of its own
	err           error   // an invalid name or option; the first use returns it
}

// An obtainFunc gets a lease of a lock. Each kind of lock has its own, and options such as Reentrant wrap it.
type obtainFunc func(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error)

// An acquireMode says how one call acquires a lock.
type acquireMode struct {
	waits         bool
	isScoped      bool         // the call releases the lease itself, also when the client closes
	defersMaxHold bool         // the time of WithMaxHold begins only with Lease.startMaxHold
	until         core.Instant // a call that does not wait ends then at the latest

	// reserve is the time that the call needs after its grant. It leaves the line that long before its deadline.
	// Otherwise, under overload, each grant would go to the oldest call, which has no time left to use it.
	reserve time.Duration
}

// A source is where a lock comes from. A grant that no caller gets goes back there.
type source interface {
	// sendAcquire sends an acquire request with the arguments of lua/acquire.lua.
	sendAcquire(ctx context.Context, l *Lock, bound core.Instant, args []string) (any, error)

	// undoAcquire gives back, in the background, whatever the requests of an owner have taken or may still take.
	undoAcquire(ctx context.Context, l *Lock, owner string, loose core.Loose)

	// giveBack ends a lease that no caller has got. If it fails, the TTL frees the lock.
	giveBack(ctx context.Context, lease *Lease)
}

// placeArgs has the argument with which a lock's requests ask for a place in the line, see lua/join.lua.
type placeArgs struct {
	newcomer     placeArg
	formerHolder placeArg // the line is never full for a process that has just released the lock
}

// A placeArg differs by whether the client is subscribed to its messages.
type placeArg struct{ subscribed, unsubscribed string }

func newPlaceArg(t core.Terms, maxQueue int, wakePrefix string) placeArg {
	head := millis(t.PlaceLease()) + ":" + millis(t.HandOff().TTL) + ":" + strconv.Itoa(maxQueue)
	return placeArg{subscribed: head + ":1:" + wakePrefix, unsubscribed: head + ":0:" + wakePrefix}
}

func (p placeArg) text(isSubscribed bool) string {
	if isSubscribed {
		return p.subscribed
	}
	return p.unsubscribed
}

// fail keeps the first error.
func (l *Lock) fail(err error) {
	if l.err == nil {
		l.err = err
	}
}

// needsReplicas reports whether a grant counts only once replicas have it.
func (l *Lock) needsReplicas() bool { return l.replicas > 0 || l.c.cfg.Sentinel != nil }

// lockOfKey describes a lock by its key alone.
func (c *Client) lockOfKey(key string, s sharing) *Lock {
	l, keys := c.plain, core.LockKeys(key)
	l.name = key
	copy(l.keys[:], keys[:])
	l.setSharing(s)
	return &l
}

// setSharing gives a new lock the scripts and keys of a sharer, unless s is that of a mutex.
func (l *Lock) setSharing(s sharing) {
	if s.isSharer {
		l.sharing, l.scripts = s, &l.c.scripts.sharer
		l.keys[4], l.keys[5] = core.GroupKeys(l.keys[2])
	}
}

// scriptKeys returns the lock's keys as its scripts take them.
func (l *Lock) scriptKeys() []string {
	return l.c.scripts.pauseKeys.appendTo(l.keys[:l.scripts.keyCount])
}

// holdKeys returns the keys in which lua/hold.lua finds a hold. A mutex names no key that may be missing, because
// a cluster would refuse the request while the slot moves.
func (l *Lock) holdKeys() [3]string {
	if !l.sharing.isSharer {
		return [3]string{l.keys[0], l.keys[0], l.keys[0]}
	}
	return [3]string{l.keys[0], l.keys[4], l.keys[5]}
}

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
