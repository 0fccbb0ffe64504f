package locksim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A grant is a hold as the server has it.
type grant struct {
	slot  int
	since int64         // in µs of the server's clock
	left  time.Duration // until it ends
}

// grants returns the holds of a lock by their owners. See internal/lock/lockproto/lua/lease.lua for the format.
func (s *server) grants(lock string) map[string]grant {
	value, _ := s.memory.Get(lock)
	part := strings.SplitN(value, ":", 5) // lk1 OWNER FENCE SINCE LABEL
	if len(part) < 5 {
		return nil
	}

	left := s.memory.TTL(lock)
	if !strings.HasPrefix(part[1], "*") {
		return map[string]grant{part[1]: {since: digits(part[3]), left: left}}
	}

	latest := digits(value[strings.LastIndexByte(value, ' ')+1:])
	all := make(map[string]grant)
	for token, text := range s.memory.Places("{" + lock + "}:lk-line:lk-places") {
		field := strings.SplitN(text, ":", 5) // END SLOT FENCE SINCE LABEL
		g := grant{int(digits(field[1])), digits(field[3]), left - time.Duration(latest-digits(field[0]))*time.Millisecond}
		if g.left > -2*time.Millisecond { // the server counts in milliseconds
			all[token] = g
		}
	}

	return all
}

// A running is a kind of script that the server has run for an owner.
type running struct{ kind, token string }

// runs records for which owners the server has run a script. sim.mu must be held.
func (sim *simulation) runs(kind string, keys, args []string) {
	now := sim.now()
	note := func(mine string) {
		r := running{kind, tokenOf(mine)}
		sim.ran[r] = append(sim.ran[r], now)
	}
	if kind == "release" && len(args) > 2 { // it also asks for the next owner
		note(args[2])
	}

	if kind != "renew" {
		note(args[0])
		return
	}

	for i := range renewedLocks(keys) {
		note(args[2*i])
	}
}

// sawScript records the effect of a script, which may be a batch.
func (sim *simulation) sawScript(keys, args []string, reply any) {
	batch := batchKindOf(keys, args)
	released := make(map[string]bool)
	for i, r := range batch.split(keys, args) {
		own := batch.replyTo(i, innerReply(reply))
		if batch == releaseBatch && own == int64(1) {
			lock := r.keys[0]
			if released[lock] {
				sim.sawHandOffWithinBatch(lock, tokenOf(r.args[0]))
			}

			released[lock] = true
		}

		sim.saw(r.keys, r.args, own)
	}
}

// sawHandOffWithinBatch records a grant that leaves no trace in the keys: one release in a batch handed the lock to a
// waiter, and a later one released it for that waiter.
func (sim *simulation) sawHandOffWithinBatch(lock, token string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	if o := sim.owners[ownerID{lock, token}]; o.place != nil {
		o.since = append(o.since, sim.now())
		sim.sawGrantAfterLoss(o)
	}
}

// saw records the state of a lock after a script. Nothing else runs on the server in between.
func (sim *simulation) saw(keys, args []string, reply any) {
	args = asRenewal(args)
	kind := scriptOf(keys, args)
	if kind == "" {
		return
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()

	if kind == "exec" {
		sim.sawExec(args, reply)
		return
	}

	if sim.runs(kind, keys, args); kind == "renew" {
		return
	}

	now, lock := sim.now(), keys[0]
	grants, line := sim.server.grants(lock), sim.server.memory.Line(keys[2])
	for token, g := range grants {
		o := sim.owners[ownerID{lock, token}]
		if before, had := sim.grants[lock][token]; o == nil || (had && before.since == g.since) {
			continue
		}

		o.since = append(o.since, now)
		sim.sawGrantAfterLoss(o)
		if o.place != nil && o.place.Gone == oracle.Never {
			o.place.Granted, o.place.Gone = now, now
		}

		if o.place == nil && kind == "acquire" { // it must not have passed those that wait
			sim.history.newcomers = append(sim.history.newcomers, oracle.Place{
				Lock: lock, Who: o.p.name, Owner: token, Since: sinceOf(kind, args, g.since), Joined: now, Gone: now, Granted: now,
			})
		}

		sim.note("server", "gives", lock, fmt.Sprintf("to %s, slot %d", token, g.slot))
	}

	sim.grants[lock] = grants
	sim.sawRoom(lock, grants, line)
	for _, token := range line {
		if o := sim.owners[ownerID{lock, token}]; o != nil && o.place == nil && slices.Contains(args, "lk1:"+token+":") {
			o.place = o.joins(now, sinceOf(kind, args, serverTimeOf(reply)))
			sim.note("server", "takes into the line of", lock, token)
		}
	}
}

// sawRoom checks for how long the first of a line is a sharer that could have a slot. sim.mu must be held.
func (sim *simulation) sawRoom(lock string, grants map[string]grant, line []string) {
	now := sim.now()
	since, hadRoom := sim.roomSince[lock]
	if !hadRoom {
		since = now
	}

	if waited := time.Duration(now - since); sim.roomWithin > 0 && waited > sim.roomWithin {
		sim.reportViolationLocked("the server", lock, fmt.Sprintf("has let a sharer wait beside a free slot for %s", waited))
	}

	delete(sim.roomSince, lock)
	if len(line) == 0 || len(grants) >= slotsOf(line[0]) {
		return
	}

	for token := range grants {
		if slotsOf(token) == 0 {
			return
		}
	}

	sim.roomSince[lock] = since
}

// slotsOf returns how many may hold a lock beside each other by an owner, or 0 for a mutex.
func slotsOf(token string) int {
	_, n, isSharer := strings.Cut(token, "~")
	if !isSharer {
		return 0
	}

	return cmp.Or(int(digits(n)), lockkeeper.MaxSlots)
}

// serverTimeOf returns the server's time in the answer that a lock is held, or 0.
func serverTimeOf(reply any) int64 {
	if list, _ := reply.([]any); len(list) > 3 {
		return digits(list[3])
	}

	return 0
}

// sinceOf returns the time that orders a new place: the time that the client remembers, or the present
// time of the server, which is given in µs.
func sinceOf(kind string, args []string, server int64) oracle.Time {
	at := 5
	if kind == "release" {
		at = 7
	}

	if len(args) > at && args[at] != "" {
		server = min(digits(args[at]), server)
	}

	return oracle.Time(server * 1000)
}

// joins returns a new place for the owner.
func (o *owner) joins(now, since oracle.Time) *oracle.Place {
	gone := oracle.Never
	if o.leaving || o.p.closing {
		gone = now // the request was late
	}

	return &oracle.Place{
		Lock: o.lock, Who: o.p.name, Owner: o.token, Since: since,
		Joined: now, Gone: gone, Granted: oracle.Never, Deaf: !o.p.live,
	}
}

// leftovers reports the locks and places that no client will remove any more. Clients that were closed
// during a fault may leave locks to their TTL, and an undo that was cut off for two TTLs may leave a place
// in a line.
func (sim *simulation) leftovers(settled bool) {
	for _, key := range sim.server.memory.Keys() {
		if sim.server.memory.TTL(key) < 0 && !strings.Contains(key, ":lk-server") && sim.happens[evicted] == 0 {
			sim.reportViolation("the server", key, "keeps this key without a TTL")
		}

		for token := range sim.server.grants(key) {
			if settled || !sim.excused(key, token) {
				sim.reportViolation("the server", key, "keeps the hold of "+token)
			}
		}

		if strings.Count(key, ":lk-") > 1 { // a group's holds that have ended stay until its keys expire
			continue
		}

		for _, token := range sim.server.memory.Line(key) {
			if !sim.excused(core.HashTag(key), token) {
				sim.reportViolation("the server", key, "keeps the place of "+token)
			}
		}
	}
}

// excused reports whether a fault may have kept the owner's process from giving up the lock or place.
func (sim *simulation) excused(lock, token string) bool {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	o := sim.owners[ownerID{lock, token}]
	return o == nil || isTicket(token) || sim.inFaultWindow(o.p.name, o.first, sim.now())
}
