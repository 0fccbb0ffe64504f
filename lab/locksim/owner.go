package locksim

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// An owner is one attempt to get a lock, from its first request to the release. It records what its
// process was told, and what the server has done.
type owner struct {
	p     *process
	lock  string // the key
	token string

	first     oracle.Time   // when its first request was sent; 0 if there was none
	asked     int           // requests for the lock
	answered  int           // of these, how many can't run any more
	ttl       time.Duration // that it asks for
	grant     time.Duration // the shortest TTL that a hand-off gives it
	waits     bool          // it has asked for a place in the line
	heldSent  oracle.Time   // when the last request was sent that was answered "held"
	heldBegan oracle.Time   // the same, by query.began
	heldAt    int64         // the server's time in that answer, in µs
	heldFence uint64        // the holder's fence in that answer
	seen      sighting

	proofs   []oracle.Proof
	learned  oracle.Time // when its process learned of the grant; 0 if it has not
	base     oracle.Time // the grant can't have been earlier
	believed oracle.Time // when its first hold began; 0 if there was none
	leaving  bool        // its process is giving it up
	tries    int         // requests to give it up
	refused  bool        // one of these got an error that does not pass with time

	freed      oracle.Time // when a request to give it up was first answered; 0 if none was
	replicated bool        // the replica has acknowledged its lock

	turn  *hold         // the last one that has begun
	place *oracle.Place // in the server's line
	since []oracle.Time // when the server gave it the lock
}

// An ownerID includes the lock, because All may use one token for all its locks.
type ownerID struct{ lock, token string }

// owner returns the owner with this token, and creates it at the first use. If the process has passed
// the lock on among its calls, the token must come from baseOf.
func (sim *simulation) owner(p *process, lock, mine string) *owner {
	token := tokenOf(mine)
	o := sim.owners[ownerID{lock, token}]
	if o == nil {
		o = &owner{p: p, lock: lock, token: token}
		sim.owners[ownerID{lock, token}] = o
		sim.order = append(sim.order, o)
	}

	return o
}

// baseOf cuts the number of a turn off an owner: CLIENT.TOKEN.n is a turn of CLIENT.TOKEN.
func baseOf(token string) string {
	if part := strings.SplitN(token, ".", 3); len(part) == 3 {
		return part[0] + "." + part[1]
	}

	return token
}

// asks records a request for the lock.
func (o *owner) asks(sent oracle.Time, ttl, place string) {
	if o.first == 0 {
		o.first = sent
	}

	o.asked++
	o.ttl = millis(ttl)
	if place == "" {
		return
	}

	part := strings.SplitN(place, ":", 5) // LEASE GRANT LIMIT HEARS WAKE
	if grant := millis(part[1]); !o.waits || grant < o.grant {
		o.grant = grant
	}

	o.waits = true
}

// leaves records that the process gives up the owner's lock or place.
func (o *owner) leaves(now oracle.Time) {
	o.leaving = true
	o.tries++
	if o.place != nil {
		o.place.Gone = min(o.place.Gone, now)
	}
}

// held records the answer that the lock has another holder.
func (o *owner) held(sent oracle.Time, server int64, fence uint64) {
	if sent >= o.heldSent {
		o.heldSent, o.heldAt, o.heldFence = sent, server, fence
	}
}

// granted records that the process has learned of the grant.
func (o *owner) granted(now, until oracle.Time) {
	if until <= now && o.learned == 0 {
		return // the news came too late to prove anything
	}

	if o.learned == 0 {
		o.learned, o.base = now, max(o.first, o.heldSent)
	}

	o.proofs = append(o.proofs, oracle.Proof{Learned: now, Until: until})
}

// confirmedUntil returns the end of the proofs that the process knew at a time. At that instant, the lease has
// already ended.
func (o *owner) confirmedUntil(at oracle.Time) (until oracle.Time) {
	for _, p := range o.proofs {
		// A proof that ended before the process used the lock proves nothing.
		if p.Learned <= at && p.Until > o.believed && (until == 0 || p.Learned < until) {
			until = max(until, p.Until)
		}
	}

	return until
}
