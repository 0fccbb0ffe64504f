package lockproto

import (
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Acquire acquires a free lock, or joins its wait queue. It runs lua/acquire.lua, or lua/acquire_shared.lua for a sharer.
type Acquire struct {
	Keys     *Keys
	Owner    string
	TTL      Millis
	Label    string
	NotAfter int64         // the server time after which the request must not run, or 0
	Position QueuePosition // "" if the caller does not wait
	Since    int64         // the server time at which the wait began; 0 means now
	Seen     core.Sighting // the last holder that the caller saw while waiting, if any
}

// Encode returns the request. ReadAcquire reads its reply.
func (a Acquire) Encode(s *Scripts) Request {
	r := Request{s.Acquire, s.pause.appendTo(a.Keys.list()), a.appendArgs(make([]string, 0, maxAcquireArgs))}
	if a.Keys.isSharer() {
		r.Script = s.AcquireShared
	}

	if sighting := s.encodeSighting(a.Seen); sighting != "" {
		if a.Since == 0 {
			r.Args = append(r.Args, "")
		}

		r.Args = append(r.Args, sighting)
	}

	return r
}

// These are the positions of the arguments of Acquire.
const (
	ownerArg = iota
	ttlArg
	labelArg
	notAfterArg
	positionArg
	sinceArg
	maxAcquireArgs // without the sighting, which only polls have
)

func (a *Acquire) appendArgs(args []string) []string {
	args = append(args, a.Owner, string(a.TTL), a.Label, formatInt(a.NotAfter))
	switch {
	case a.Position == "":
		return args
	case a.Since == 0:
		return append(args, string(a.Position))
	}

	return append(args, string(a.Position), formatInt(a.Since))
}

// A QueuePosition is the encoded request to join a wait queue (waitOptions in lua/queue.lua). QueueTerms.For returns one.
type QueuePosition string

// QueueTerms are a client's settings for joining a wait queue, encoded once and reused across requests.
type QueueTerms struct{ subscribed, unsubscribed QueuePosition }

// NewQueueTerms encodes the settings for a queue of up to maxQueue waiters, where 0 means unlimited. channelPrefix is the
// prefix of the client's Pub/Sub channel.
func NewQueueTerms(t core.Terms, maxQueue int, channelPrefix string) QueueTerms {
	head := string(MillisOf(t.PositionTTL())) + ":" + string(MillisOf(t.Handoff().TTL)) + ":" + strconv.Itoa(maxQueue)
	return QueueTerms{subscribed: QueuePosition(head + ":1:" + channelPrefix), unsubscribed: QueuePosition(head + ":0:" + channelPrefix)}
}

// For returns the argument for a client that receives notifications, or for one that has to poll.
func (p QueueTerms) For(isSubscribed bool) QueuePosition {
	if isSubscribed {
		return p.subscribed
	}

	return p.unsubscribed
}

// An Outcome is the result of an acquire request.
type Outcome int

// The zero value is not a valid Outcome.
const (
	Granted Outcome = iota + 1 // the owner holds the lock
	Held                       // another owner holds it
	Full                       // another owner holds it, and the wait queue is full
	Paused                     // it is free, but the failover pause has not ended
	Late                       // NotAfter had passed, so nothing has changed
)

// An AcquireReply is the decoded reply to an acquire request.
type AcquireReply struct {
	Outcome    Outcome
	ServerTime int64

	// These fields are for Granted.
	Fence      int64  // the fencing token; zero or negative if the reply has no valid one
	LastFence  uint64 // the last fencing token reserved for the owner, or 0
	OthersWait bool
	Slot       int
	OtherSlots int // the semaphore size that the previous sharer requested, or 0

	// These fields are for Held, Full and Paused.
	Value         string        // the lock key's value; "" if the key is missing or not a string
	Left          time.Duration // until the hold or the pause ends
	WaitersAhead  int           // the number of waiters ahead of this owner
	WaitingWriter string        // the label of the queued writer that blocks this sharer despite a free slot
}

// ReadAcquire reads the reply to an Acquire or a Transfer of the lock with these keys.
func ReadAcquire(reply any, keys *Keys) (AcquireReply, error) {
	if text, ok := reply.(string); ok {
		return readShortGrant(text), nil
	}

	v, _ := reply.([]any)
	if len(v) < 2 {
		return AcquireReply{}, unexpected(reply)
	}

	status, _ := v[0].(string)
	switch {
	case refusals[status] != 0 && (len(v) == 4 || len(v) == 5 || len(v) == 6 && keys.isSharer()):
		return readRefusal(refusals[status], v), nil
	case status == "late" && len(v) == 2:
		return AcquireReply{Outcome: Late, ServerTime: script.Number(v[1])}, nil
	case status == "slot" && len(v) >= 4:
		return readSlotGrant(v), nil
	case len(v) == 2 || len(v) == 4:
		return readMutexGrant(v), nil
	}

	return AcquireReply{}, unexpected(reply)
}

var refusals = map[string]Outcome{"held": Held, "full": Full, "paused": Paused}

// readShortGrant parses 'token' or 'token:slot'. The fencing token doubles as the server time.
func readShortGrant(text string) AcquireReply {
	digits, slot, _ := strings.Cut(text, ":")
	fence := script.Number(digits)
	r := AcquireReply{Outcome: Granted, Fence: fence, ServerTime: fence}
	if slot != "" { // parsing "" would allocate an error
		r.Slot = int(script.Number(slot))
	}

	return r
}

// readMutexGrant parses {token, now} or {token, now, lastToken, othersWait}.
func readMutexGrant(v []any) AcquireReply {
	r := AcquireReply{Outcome: Granted, Fence: script.Number(v[0]), ServerTime: script.Number(v[1])}
	if len(v) == 4 {
		r.LastFence = uint64(max(script.Number(v[2]), 0))
		r.OthersWait = script.Number(v[3]) != 0
	}

	return r
}

// readSlotGrant parses {'slot', token, now, slot[, previousSize]}.
func readSlotGrant(v []any) AcquireReply {
	r := AcquireReply{Outcome: Granted, Fence: script.Number(v[1]), ServerTime: script.Number(v[2]), Slot: int(script.Number(v[3]))}
	if len(v) > 4 {
		r.OtherSlots = int(script.Number(v[4]))
	}

	return r
}

// readRefusal parses {status, value, millisLeft, now[, waitersAhead[, writerLabel]]}.
func readRefusal(outcome Outcome, v []any) AcquireReply {
	r := AcquireReply{Outcome: outcome, Left: readMillis(v[2]), ServerTime: script.Number(v[3])}
	r.Value, _ = v[1].(string)
	if len(v) > 4 {
		r.WaitersAhead = int(script.Number(v[4]))
	}

	if len(v) > 5 {
		r.WaitingWriter, _ = v[5].(string)
	}

	return r
}
