package locksim

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A tap is the connection of one process. It records all requests and answers, and changes nothing.
type tap struct {
	conn lockkeeper.Conn
	p    *process
}

// InProcess tells the client that its clock and the server's stand still together, as clocks in a bubble
// do.
func (t *tap) InProcess() bool { return true }

// SimulatesRestarts tells the client to protect its leases from restarts, although the server is in its process.
func (t *tap) SimulatesRestarts() {}

// OneServer implements lockkeeper.OneServer.
func (t *tap) OneServer() bool { return t.p.sim.oneServer }

// EvalSha implements lockkeeper.Conn.
func (t *tap) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return t.script(ctx, true, keys, args, func() (any, error) { return t.conn.EvalSha(ctx, sha, keys, args) })
}

// Eval implements lockkeeper.Conn.
func (t *tap) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return t.script(ctx, false, keys, args, func() (any, error) { return t.conn.Eval(ctx, src, keys, args) })
}

// Listen implements lockkeeper.Conn.
func (t *tap) Listen(ctx context.Context, channel string, ready func(), message func(string)) error {
	if script.IsQuiet(ctx) { // the client ignores its messages
		return t.conn.Listen(ctx, channel, ready, message)
	}

	defer t.p.hears(false)

	return t.conn.Listen(ctx, channel, func() {
		t.p.hears(true)
		ready()
	}, func(payload string) {
		for _, cancel := range t.p.sim.told(t.p, payload) {
			cancel()
		}

		message(payload)
	})
}

// script runs a script. If the server does not know the hash, the client sends the whole script next, and
// only that answer counts.
func (t *tap) script(ctx context.Context, short bool, keys, args []string, run func() (any, error)) (any, error) {
	isFirstStep := len(args) > 0 && args[0] == "find"
	sim := t.p.sim
	batch := batchKindOf(keys, args)
	singles := batch.split(keys, asRenewal(args))
	kind := scriptOf(singles[0].keys, singles[0].args)
	if kind == "" {
		reply, err := run()
		sim.noteRefusal(t.p, keys, err)
		return reply, err
	}

	var queries []*query
	for _, r := range singles {
		q := sim.asks(t.p, ctx, kind, r.keys, r.args)
		q.short = short
		q.batch = batch
		queries = append(queries, q)
	}

	reply, err := run()
	own := innerReply(reply)
	if _, hasMoreSteps := own.([]any); !isFirstStep || !hasMoreSteps {
		for i, q := range queries {
			sim.answered(q, batch.replyTo(i, own), err)
		}
	}

	return reply, err
}

// noteRefusal records a permanent error of a script that doesn't change the lock, such as the probe for replicas. Like
// any permanent error, it ends a wait.
func (sim *simulation) noteRefusal(p *process, keys []string, err error) {
	var refused *lockkeeper.ReplyError
	if len(keys) == 0 || !errors.As(err, &refused) || refused.Transient() || refused.Code == "NOSCRIPT" {
		return
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()

	p.on(keys[0]).refused = sim.now()
	sim.note(p.name, "is told an error:", keys[0], err.Error())
}

// innerReply returns the reply of the script that replicas.lua has wrapped, and any other reply unchanged.
func innerReply(reply any) any {
	if list, _ := reply.([]any); len(list) == 3 && list[1] == memredis.ID {
		return list[2]
	}

	return reply
}

// A query is one request that runs a script.
type query struct {
	p     *process
	call  *call // that sent it; nil if no call waits for it
	kind  string
	lock  string
	sent  oracle.Time
	began oracle.Time // before sent if it repeats a request that got NOSCRIPT
	short bool        // it names the script by its hash
	batch batchKind   // that carried it
	keys  []string
	args  []string
	owner *owner // acquire, adopt, release
	again *owner // release: the owner that joins the line in the same step
}

// waits reports whether the query asks for a place in the line, which a Try does not.
func (q *query) waits() bool { return q.again != nil || q.kind == "acquire" && q.owner.waits }

// asker returns the owner for which the query asks for the lock, or nil.
func (q *query) asker() *owner {
	if q.kind == "release" {
		return q.again
	}

	return q.owner
}

// asks records a request.
func (sim *simulation) asks(p *process, ctx context.Context, kind string, keys, args []string) *query {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	q := &query{p: p, kind: kind, lock: keys[0], sent: sim.now(), keys: keys, args: args}
	q.call, _ = ctx.Value(callKey{}).(*call)
	if _, ok := p.began[ctx]; !ok {
		p.began[ctx] = q.sent
	}

	q.began = p.began[ctx]
	sim.ops++
	switch kind {
	case "acquire", "adopt":
		place := ""
		if len(args) > 4 && kind == "acquire" {
			place = args[4]
		}

		q.owner = sim.owner(p, keys[0], args[0])
		q.owner.asks(q.sent, args[1], place)
		sim.note(p.name, "asks for", keys[0], q.owner.token)
	case "release":
		q.owner = sim.owner(p, keys[0], args[0])
		q.owner.leaves(q.sent)
		sim.note(p.name, "gives back", keys[0], q.owner.token)
		if len(args) > 2 {
			q.again = sim.owner(p, keys[0], args[2])
			q.again.asks(q.sent, args[3], args[6])
			sim.note(p.name, "and waits again for", keys[0], q.again.token)
		}
	case "pass":
		sim.owner(p, keys[0], args[4]).leaves(q.sent)
		sim.note(p.name, "passes on", keys[0], tokenOf(args[4])+" to "+tokenOf(args[0]))
	case "renew":
		for i, key := range renewedLocks(keys) {
			sim.note(p.name, "renews", key, tokenOf(args[2*i]))
		}
	}

	if q.waits() {
		p.on(q.lock).asking++
	}

	return q
}

// answered records the answer to a request.
func (sim *simulation) answered(q *query, reply any, err error) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	now := sim.now()
	if q.waits() {
		q.p.on(q.lock).asking--
	}

	if err == nil {
		q.p.firstReply = min(q.p.firstReply, now)
	}

	var refused *lockkeeper.ReplyError
	if asker := q.asker(); asker != nil && (err == nil || errors.As(err, &refused)) {
		asker.answered++
	}

	if reply == (skipped{}) {
		return
	}

	if errors.As(err, &refused) && refused.Code == "NOSCRIPT" && q.short {
		if q.waits() {
			q.p.on(q.lock).missedScript = now
		}

		return
	}

	unsure := err != nil && refused == nil || refused != nil && refused.Code == "NOPERM"
	if refused != nil && !refused.Transient() {
		q.p.on(q.lock).refused = now
	}

	if err != nil && (q.waits() || q.kind == "release") {
		q.p.on(q.lock).failed = now
	}

	if k := q.p.on(q.lock); q.waits() && err != nil {
		k.failedSent = max(k.failedSent, q.began)
	} else if q.waits() {
		k.answeredSent = max(k.answeredSent, q.began)
	}

	if err != nil {
		sim.note(q.p.name, "is told an error:", q.lock, err.Error())
		if q.p.onRueidis && refused == nil {
			// The deadline of one call may close the connection that all calls share.
			sim.faultWindows = append(sim.faultWindows, faultWindow{q.p.name, q.sent, now + oracle.Time(requestFailed)})
		}

		if !q.p.onRueidis && refused == nil {
			sim.failed = now
		}
	}

	switch q.kind {
	case "acquire", "adopt":
		sim.repliedTo(q, q.owner, reply, err, unsure, now)
	case "release":
		sim.released(q, reply, err, unsure, now)
	case "renew":
		sim.renewed(q, reply, err, unsure, now)
	}
}

// repliedTo records the answer to a request for a lock, by acquire or by a release that joins the line
// again.
func (sim *simulation) repliedTo(q *query, o *owner, reply any, err error, unsure bool, now oracle.Time) {
	told := toldTrouble
	op := oracle.Op{Lock: q.lock, Who: q.p.name, Owner: o.token, Call: q.sent, Return: now, TTL: o.ttl}
	list, _ := reply.([]any)
	word := ""
	if len(list) > 0 {
		word, _ = list[0].(string)
	}

	switch {
	case unsure:
		// The request may still run. If another request has got the lock for the owner by then, it extends the TTL.
		op.Kind, op.Outcome, op.Return = oracle.Renew, oracle.Unknown, oracle.Never
		sim.did(q, op)
	case err != nil, reply == int64(0): // 0: the ticket is gone
	case word == "late":
		q.p.on(q.lock).ranLate = now
		sim.note(q.p.name, "is told: too late", q.lock, o.token)
		if o.heldSent > 0 || q.began < q.p.on(q.lock).answeredSent {
			told = toldLate
		}
	case word == "held" || word == "full" || word == "paused":
		told = toldHeld
		value, _ := list[1].(string)
		op.Kind, op.Outcome = oracle.Acquire, oracle.No
		sim.did(q, op)
		o.held(q.sent, digits(list[3]), fenceOf(value))
		o.heldBegan = max(o.heldBegan, q.began)
		o.sees(value, time.Duration(digits(list[2]))*time.Millisecond)
		sim.note(q.p.name, "is told: held", q.lock, value)
	default:
		until := q.sent + oracle.Time(o.ttl-marginOf(q.p.margin, o.ttl))
		if now < until {
			told = toldGranted
		}

		o.granted(now, until)
		if o.waits || o.asked > 1 { // the owner may already have the lock, by a hand-off or an earlier request
			op.Kind = oracle.Renew
			sim.did(q, op)
		}

		sim.note(q.p.name, "is granted", q.lock, o.token)
	}

	// The process ignores answers for an owner that it is giving up, and the failure of a request that a later one has overtaken.
	if q.waits() && !o.leaving && ((told != toldTrouble && told != toldLate) || q.began >= o.heldBegan) {
		q.p.tells(q.lock, told)
	}

	if q.batch == acquireBatch {
		k := q.p.on(q.lock)
		k.batched[told] = max(k.batched[told], q.sent)
	} else if q.call != nil && o == q.owner { // a release that waits again does so for another call
		q.call.told = told
	}
}

// told records a message. A hand-off counts as a grant if it proves one. told returns the functions that
// cancel the calls which are to leave at the very moment at which they may get the lock.
func (sim *simulation) told(p *process, payload string) (leave []context.CancelFunc) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	part := strings.SplitN(payload, ":", 7) // g lk1 OWNER FENCE SINCE OTHERS KEY
	sim.note(p.name, "hears", "", payload)
	if len(part) != 7 || part[0] != "g" {
		return nil
	}

	k := p.on(part[6])
	leave, k.leave = k.leave, nil
	o := sim.owners[ownerID{part[6], part[2]}]
	if o == nil || o.p != p {
		return leave
	}

	fence, since := digits(part[3]), digits(part[4])
	if since < o.heldAt || uint64(fence) <= o.heldFence {
		return leave // the hand-off is older than the last answer "held"
	}

	// The hand-off came after the last request that was answered "held" had been sent.
	margin := min(marginOf(p.margin, o.ttl), time.Second)
	validity := oracle.Time(o.grant - margin)
	until := max(o.first, o.heldSent) + validity
	o.granted(sim.now(), until)
	if k.told == toldTrouble && until-sim.now() < validity/3 {
		return leave // the handoff is too old to rely on, so the process still needs a request to succeed
	}

	if !o.leaving {
		p.tells(part[6], toldGranted)
	}

	return leave
}

// released records the answer to a release.
func (sim *simulation) released(q *query, reply any, err error, unsure bool, now oracle.Time) {
	op := oracle.Op{
		Lock: q.lock, Who: q.p.name, Owner: q.owner.token, Kind: oracle.Release,
		Outcome: oracle.Yes, Call: q.sent, Return: now,
	}
	list, _ := reply.([]any)
	switch {
	case unsure:
		op.Outcome, op.Return = oracle.Unknown, oracle.Never
	case err != nil:
	case len(list) == 1, len(list) == 2:
		op.Outcome = oracle.No
	}

	var refused *lockkeeper.ReplyError
	q.owner.freed = cmp.Or(q.owner.freed, now)
	q.owner.refused = q.owner.refused || errors.As(err, &refused) && !refused.Transient()
	if err == nil || unsure {
		sim.did(q, op)
	}

	if q.again != nil {
		if unsure { // if no other process waits, the next owner gets the whole TTL, and not that of a hand-off
			op.Kind, op.Owner, op.TTL = oracle.Renew, q.again.token, q.again.ttl
			sim.did(q, op)
		}

		if err != nil && !q.again.leaving {
			q.p.tells(q.lock, toldUnfreed)
		}

		if len(list) > 1 {
			sim.repliedTo(q, q.again, reply, nil, false, now)
		}
	}
}

// renewed records the answer to a request with one or more renewals.
func (sim *simulation) renewed(q *query, reply any, err error, unsure bool, now oracle.Time) {
	list, _ := reply.([]any)
	for i, key := range renewedLocks(q.keys) {
		o := sim.owner(q.p, key, q.args[2*i])
		ttl := millis(q.args[2*i+1])
		op := oracle.Op{
			Lock: key, Who: q.p.name, Owner: o.token, Kind: oracle.Renew,
			Outcome: oracle.No, Call: q.sent, Return: now, TTL: ttl,
		}
		switch {
		case unsure:
			op.Outcome, op.Return = oracle.Unknown, oracle.Never
		case err != nil:
			continue
		case reply == int64(1), i < len(list) && digits(list[i]) > 0:
			op.Outcome = oracle.Yes
			o.proofs = append(o.proofs, oracle.Proof{Learned: now, Until: q.sent + oracle.Time(ttl-marginOf(q.p.margin, ttl))})
			sim.note(q.p.name, "has renewed", key, o.token)
		default:
			sim.note(q.p.name, "is told: not yours", key, o.token)
		}

		sim.did(q, op)
	}
}

// did records an operation of a query.
func (sim *simulation) did(q *query, op oracle.Op) {
	sim.history.ops = append(sim.history.ops, operation{op, q.kind})
}

// millis reads a TTL from a script's arguments.
func millis(s string) time.Duration { return time.Duration(digits(s)) * time.Millisecond }

// digits reads a number from an integer or a text. It returns 0 if there is none.
func digits(v any) int64 {
	switch v := v.(type) {
	case int64:
		return v
	case string:
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil {
			return 0
		}

		return n
	}

	return 0
}

// tokenOf returns OWNER of 'lk1:OWNER:', which a fence may follow.
func tokenOf(mine string) string {
	token, _, _ := strings.Cut(strings.TrimPrefix(mine, "lk1:"), ":")
	return token
}

// fenceOf returns the fence in a lock's value, or 0.
func fenceOf(value string) uint64 {
	part := strings.SplitN(value, ":", 4)
	if len(part) < 4 || part[0] != "lk1" {
		return 0
	}

	return uint64(digits(part[2]))
}
