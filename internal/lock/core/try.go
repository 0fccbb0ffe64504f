package core

import "time"

// A ReplyStatus classifies the result of one request.
type ReplyStatus uint8

const (
	Granted        ReplyStatus = iota
	Held                       // the lock has another holder, for Reply.Left
	Late                       // the server ran the request after its deadline and rejected it
	TransientError             // an error reply of class Transient
	Rejected                   // an error reply of class Refused, or the queue is full
	NoAnswer                   // no reply: the request may have run, may still run, or neither
	Unsent                     // the request has never left the process
)

// IsFailure reports whether the server could not serve the request.
func (s ReplyStatus) IsFailure() bool { return s == TransientError || s == NoAnswer || s == Unsent }

// A Reply is the result of one request, with its details.
type Reply struct {
	Status         ReplyStatus
	Grant          Grant         // Granted
	Left           time.Duration // Held: until the holder's key expires; negative: it does not
	WaitersAhead   int           // Held: the number of waiters ahead of this owner
	Server         int64         // Held: the server's time in us
	Fence          uint64        // Held: the holder's fencing token; 0 for a foreign holder
	Holder         string        // Held: the owner that holds the lock as a mutex in a running process, or else ""
	IsLost         bool          // Held: Holder is the placeholder of a lock that Redis has lost
	IsUnsubscribed bool          // Held: there is no live subscription
	NoEffect       bool          // TransientError, Rejected, Unsent: proof that nothing was written
	Panicked       bool          // NoAnswer: the Redis client panicked, which waiting can't fix
	StaleConn      bool          // TransientError, NoAnswer, Unsent: the connection leads to a replica, or was closed
}

// A Do is the next step of a try.
type Do uint8

const (
	Ask      Do = iota // send the request again
	Obtained           // the call has acquired the lock
	Fail               // return an error
)

// A Try is one attempt to acquire a lock without waiting. All its requests use the same owner token, so it can safely
// retry after a lost reply.
type Try struct {
	terms        Terms
	until        Instant // the attempt's deadline
	quickRetries int     // immediate retries so far
	unanswered   Unanswered
}

// maxQuickRetries limits a try's immediate retries. A request that gets no reply for at least minSilence doesn't count
// toward that limit, and is retried if at least minSilence remains: an unresponsive server may have been replaced in the
// meantime, whereas one that refuses connections fails sooner.
const (
	maxQuickRetries = 3
	minSilence      = 100 * time.Millisecond
)

// MaxTry is the maximum duration of an attempt.
const MaxTry = maxRequestTime

// NewTry describes an attempt that begins now, and ends at until at the latest.
func NewTry(terms Terms, now, until Instant) Try {
	return Try{terms: terms, until: min(until, now.Add(terms.requestLimit()))}
}

// Deadline returns when a request sent now times out. Each request gets more time than the previous one, because the
// network may be slow, and leaves time for a retry.
func (t *Try) Deadline(now Instant) Instant {
	deadline := now.Add(time.Duration(1+t.unanswered.Count) * FirstRequestTimeout)
	if t.until.Sub(deadline) < minSilence {
		return t.until
	}

	return deadline
}

// Until returns the attempt's deadline. The server may run any of its requests until then, even one that timed out
// earlier on the client: a shorter limit would reject more requests after the server's clock jumps.
func (t *Try) Until() Instant { return t.until }

// Asked records a request. The server rejects it after notAfter, which is Until on the server's clock; 0 means never.
func (t *Try) Asked(notAfter int64) {
	t.unanswered.sent(t.until, notAfter)
	t.unanswered.Only = t.unanswered.Count == 1
}

// Unanswered returns the requests that may still run.
func (t *Try) Unanswered() Unanswered { return t.unanswered }

// Replied handles the result of a request that was sent at sent. If the attempt ends without the lock, undo reports that
// its requests may have acquired it, or still may, so it must be released in the background.
func (t *Try) Replied(now, sent Instant, r Reply) (do Do, undo bool) {
	if r.Status != NoAnswer {
		t.unanswered.answered()
	}

	undo = t.unanswered.Count > 0
	wasSilent := (r.Status == NoAnswer || r.Status == Unsent) && !r.Panicked && now.Sub(sent) >= minSilence
	switch {
	case wasSilent:
		if t.until.Sub(now) >= minSilence {
			return Ask, undo
		}

		return Fail, undo
	case r.Status == Late || r.StaleConn:
		// Either the estimate of the server's clock was wrong and has just been corrected, or the connection predates a
		// failover and the Redis client will now use another.
		if t.quickRetries++; t.quickRetries <= maxQuickRetries {
			return Ask, undo
		}

		return Fail, undo
	case r.Status == Granted && now < t.terms.Until(sent):
		return Obtained, false
	case r.Status == Granted: // its validity may be over by now
		return Fail, true
	case r.Status == Held:
		return Fail, undo
	}

	return Fail, undo || !r.NoEffect
}
