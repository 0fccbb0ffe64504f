package lockkeeper

import (
	"github.com/lockkeeper/lockkeeper/internal/core"
)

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
	keys, err := keysOf(c.cfg.Prefix, name)
	copy(l.keys[:], keys[:])
	l.err = err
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
	l := Lock{c: c, scripts: &c.scripts.mutex, source: lineSource{}, label: c.cfg.Label, replicas: c.cfg.Replicas}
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
		l.ttl = millis(terms.TTL)
		l.place.newcomer = newPlaceArg(terms, l.c.cfg.MaxQueue, l.c.wakePrefix())
		l.place.formerHolder = newPlaceArg(terms, 0, l.c.wakePrefix())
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
