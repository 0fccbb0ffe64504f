package locksim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// A kind is a kind of fault.
type kind string

// Each of these hits one request, the next one of a process.
const (
	lostRequest kind = "request lost"     // no reply comes, and the connection stays open
	lostReply   kind = "reply lost"       // the same, but the request has run
	cutRequest  kind = "cut in a request" // the server gets half of the request
	cutReply    kind = "cut in a reply"   // the request has run, and the client gets half of the reply
	lateRequest kind = "request late"     // it runs later, perhaps after the client has given it up
	lateReply   kind = "reply late"
	errorReply  kind = "error reply"
)

// These can last for a while. Those before slow concern one process, the others all of them.
const (
	hole         kind = "hole"                // nothing arrives until it ends
	deadHole     kind = "hole without a heal" // the same, and open connections stay dead
	repliesLost  kind = "replies lost"        // requests run, but no reply comes
	refused      kind = "connections refused" // open connections are closed too
	trouble      kind = "errors"              // every script gets an error reply
	messagesLost kind = "messages lost"
	messagesLate kind = "messages late"
	messageTwice kind = "messages twice"
	subCut       kind = "subscription cut"
	subDead      kind = "subscription dead" // neither side notices
	killed       kind = "connections killed"
	crashed      kind = "process crashed" // the server hears nothing of it any more
	closes       kind = "client closed"   // an ordinary Close, not a fault
	slow         kind = "slow server"
	stopped      kind = "server stopped"   // all answers wait
	restarted    kind = "server restarted" // after a while, with its memory
	noScripts    kind = "scripts lost"
	setBack      kind = "server clock set back"
	emptied      kind = "restart without data" // this and the following break an assumption
	flushed      kind = "all keys deleted"
	evicted      kind = "key evicted"
	failover     kind = "failover without the last writes"
	setForward   kind = "server clock set forward"
	hurried      kind = "server clock too fast"
)

// ofRequests are the kinds that hit one request.
var ofRequests = []kind{lostRequest, lostReply, cutRequest, cutReply, lateRequest, lateReply, errorReply}

// ofProcesses are the other kinds under which the guarantees hold.
var ofProcesses = []kind{
	hole, deadHole, repliesLost, refused, trouble, messagesLost, messagesLate, messageTwice, subCut, subDead, killed, crashed,
	closes, slow, stopped, restarted, noScripts, setBack,
}

// outOfModel are the kinds that break an assumption of docs/reference/guarantees.md.
var outOfModel = []kind{emptied, flushed, evicted, failover, setForward, hurried}

// ofPause are those of them after which a FailoverPause still allows only one holder.
var ofPause = []kind{emptied, flushed, failover}

// isGlobal reports whether a kind concerns all processes.
func (k kind) isGlobal() bool {
	return slices.Contains(outOfModel, k) || slices.Contains([]kind{slow, stopped, restarted, noScripts, setBack}, k)
}

// Error replies that pass with time, and those that do not.
var (
	transient = []string{
		"LOADING Redis is loading the dataset in memory",
		"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
		"READONLY You can't write against a read only replica.",
		"OOM command not allowed when used memory > 'maxmemory'.",
		"MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk.",
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
		"CLUSTERDOWN The cluster is down",
		"NOREPLICAS Not enough good replicas to write.",
		"TRYAGAIN Multiple keys request during rehashing of slot",
		"NOSCRIPT No matching script. Please use EVAL.",
		"ERR max number of clients reached",
	}
	refusals = []string{
		"NOPERM User default has no permissions to run the 'evalsha' command",
		"NOAUTH Authentication required.",
	}
)

// A fault is one entry of a plan.
type fault struct {
	At    time.Duration
	Kind  kind
	Who   int    // the process, from 0; unused if the kind is global
	Of    string // see scriptOf: the fault hits only such a request; "" means any
	Lasts time.Duration
	Line  string // the error reply
}

// String describes the fault.
func (f fault) String() string {
	text := string(f.Kind)
	if f.Of != "" {
		text += " (" + f.Of + ")"
	}

	if f.Lasts > 0 {
		text += fmt.Sprintf(" for %s", f.Lasts)
	}

	if f.Line != "" {
		text += ": " + f.Line
	}

	if f.Kind.isGlobal() {
		return text
	}

	return fmt.Sprintf("p%d: %s", f.Who, text)
}

// plan returns the faults of a history, ordered by time.
func plan(p params, rng *rand.Rand) (faults []fault) {
	for range p.faults {
		f := fault{At: upTo(rng, p.until), Who: rng.IntN(p.clients), Kind: pick(rng, ofProcesses)}
		if rng.IntN(100) < p.ofRequests {
			f.Kind, f.Of = pick(rng, ofRequests), pick(rng, []string{"", "acquire", "release", "renew"})
			if p.mix != nil && rng.IntN(3) == 0 {
				f.Of = pick(rng, []string{"exec", "pass", "adopt"})
			}
		}

		if p.lossy && rng.IntN(4) == 0 {
			f.Kind = pick(rng, outOfModel)
			if p.pause > 0 {
				f.Kind = pick(rng, ofPause)
			}

			if p.lossyKinds != nil {
				f.Kind = pick(rng, p.lossyKinds)
			}
		}

		f.fill(p, rng)
		faults = append(faults, f)
	}

	slices.SortStableFunc(faults, func(a, b fault) int { return int(a.At - b.At) })
	return faults
}

// fill chooses the length and the error reply of a fault. Lengths depend on a TTL, because much
// shorter faults have no effect, and longer ones end holds.
func (f *fault) fill(p params, rng *rand.Rand) {
	ttl := pick(rng, p.ttls)
	switch f.Kind {
	case lateRequest, lateReply, messagesLate, messageTwice, hole, deadHole, repliesLost, refused, trouble, messagesLost, stopped, restarted:
		f.Lasts = upTo(rng, ttl/2)
		if rng.IntN(3) == 0 {
			f.Lasts = upTo(rng, 2*ttl)
		}
	case slow, setBack, setForward:
		f.Lasts = upTo(rng, 2*ttl)
	case failover:
		f.Lasts = upTo(rng, min(ttl/2, 150*time.Millisecond)) // the replica's delay
	}

	switch {
	case f.Kind != errorReply && f.Kind != trouble:
	case rng.IntN(10) == 0:
		f.Line = pick(rng, refusals)
	default:
		f.Line = pick(rng, transient)
	}
}

// pick returns a random element of a list.
func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// upTo returns a random time above 0, and not above most.
func upTo(rng *rand.Rand, most time.Duration) time.Duration {
	return time.Duration(rng.Int64N(int64(most))) + 1
}
