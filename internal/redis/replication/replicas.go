package replication

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

// If Replicas.Run returns one of these errors, the script has run and its reply is valid.
var (
	// ErrCantWait means that an ACL permission is missing, or that the server or the Conn doesn't support a command.
	ErrCantWait = errors.New("can't wait for replicas")

	// ErrNotReplicated means that a failover can still lose the writes, or has lost them.
	ErrNotReplicated = errors.New("a failover could lose the write")
)

// ErrWaitDenied is the ErrCantWait returned when only the +wait permission is missing.
var ErrWaitDenied = fmt.Errorf("%w: the Redis user needs the +wait permission", ErrCantWait)

var (
	errReplaced    = fmt.Errorf("%w: another server is taking over", ErrNotReplicated)
	errHidden      = fmt.Errorf("%w: the server does not report its replicas (INFO replication lacks connected_slaves)", ErrCantWait)
	errUnconfirmed = fmt.Errorf("%w: WAIT reports fewer replicas than INFO", ErrCantWait)
)

// IsReplicaLate reports whether err means that the primary has the write, and only a replica lacks it. Unlike other
// errors that match ErrNotReplicated, it doesn't indicate a failover.
func IsReplicaLate(err error) bool {
	return errors.Is(err, ErrNotReplicated) && !errors.Is(err, errReplaced)
}

// A WaitConn is a connection that can send WAIT after a script.
type WaitConn interface {
	EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (reply any, have int, err error)
}

const (
	// maxWait is the WAIT timeout. After that, Replicas polls the primary every pollEvery to see which replica lags.
	maxWait   = 200 * time.Millisecond
	pollEvery = 50 * time.Millisecond

	// MaxConfirm limits the wait for a replica that is responsive but keeps lagging.
	MaxConfirm = 10 * time.Second

	// probeAfter is how long ErrCantWait is cached, since an operator may grant the missing permission.
	probeAfter = 5 * time.Second
)

// wrapper adds the server's replication state to a script's reply.
var wrapper = script.Text(luaFiles, "replicas")

// rediscoverScript returns the READONLY error that a replaced primary would start returning only about 10 s later. This makes
// the Redis client look up the new primary.
var rediscoverScript = script.New("-- flags: allow-oom\nreturn {err = '" + Replaced + "'}")

// Replaced is the error reply of rediscoverScript.
const Replaced = "READONLY The Sentinels are replacing this primary."

// Replicas runs scripts and waits until the replicas have their writes. It is safe for concurrent use.
type Replicas struct {
	conn    script.Runner
	shebang script.ShebangSupport

	// From the Policy.
	sentinels *sentinels
	atLeast   int
	warn      func(error)

	needsRunID bool // scripts must read the run ID, by which Sentinel identifies a server

	guessed    atomic.Bool // see guessPlan
	tenure     tenure
	departures departureWatch

	mu    sync.Mutex
	plans map[uint16]waitPlan // by hash slot
}

// A waitPlan describes how to send the next script to a server. WAIT is pipelined with the script, so its replica count
// must be chosen before the script reports the actual count. A wrong count only costs time.
type waitPlan struct {
	replicas  int
	timeout   time.Duration // of WAIT; 0 is maxWait
	plainInfo bool          // scripts can't call INFO, so it is sent separately
	waitErr   error         // why WAIT is unavailable or inconclusive
	createdAt time.Time
}

// NewReplicas returns a Replicas for the servers behind conn. It does not contact Redis.
//
// Without access to the Sentinels, it mistakes a newly promoted replica for a dead one. A caller that has a
// lockkeeper.Client should use that client's Replicas instead.
func NewReplicas(conn script.Runner) *Replicas {
	return &Replicas{conn: conn, plans: make(map[uint16]waitPlan)}
}

// Run runs a script once, and succeeds when every replica that could replace the primary of keys[0] has its writes, and
// therefore all earlier writes. This proves nothing if the script didn't write. An unresponsive replica delays Run by at
// most 6 s.
//
// While the set of replicas is stable, Run takes one round trip, or two if scripts can't call INFO. It skips WAIT if there
// are no replicas. The reply is also valid if the error matches ErrCantWait or ErrNotReplicated.
func (r *Replicas) Run(ctx context.Context, s *script.Script, keys, args []string) (any, error) {
	return r.run(ctx, s, keys, args, Need{})
}

func (r *Replicas) run(ctx context.Context, s *script.Script, keys, args []string, need Need) (any, error) {
	plan, err := r.planFor(ctx, keys[0])
	if err != nil {
		return nil, err
	}

	if plan.waitErr != nil {
		reply, err := s.Run(ctx, r.conn, &r.shebang, keys, args)
		if err != nil {
			return nil, err
		}

		return reply, plan.waitErr
	}

	reply, primary, err := r.send(ctx, s, keys, args, plan)
	if err != nil && script.ErrorText(err) == "" && !errors.Is(err, ErrCantWait) { // keep the plan after a network error: a new one costs two round trips
		return nil, err
	}

	if err == nil && !need.allows(primary) {
		return reply, errReplaced
	}

	if err == nil {
		primary, err = r.confirm(ctx, keys[0], plan, primary, need)
	}

	if err == nil && r.sentinels != nil {
		r.tenure.observe(primary)
	}

	if errors.Is(err, errReplaced) {
		_, _ = rediscoverScript.Run(ctx, r.conn, &r.shebang, keys[:1], nil) // it always fails
	}

	confirmed := primary.Live() - len(primary.Lacking())
	switch {
	case errors.Is(err, ErrCantWait):
		r.keepPlan(keys[0], waitPlan{waitErr: err, createdAt: time.Now()})
	case IsReplicaLate(err) && primary.Live() >= plan.replicas: // a new plan would be no better
	case err != nil, confirmed > plan.replicas, primary.Live() < plan.replicas:
		r.forgetPlan(keys[0])
	case confirmed < plan.replicas && !need.OnlyPrimary:
		// Sentinel has given up on a replica. Stop waiting for it, or every WAIT would block until its timeout.
		plan.replicas = confirmed
		r.keepPlan(keys[0], plan)
	}

	return reply, err
}

func (r *Replicas) slotOf(key string) uint16 {
	if conn, ok := r.conn.(interface{ OneServer() bool }); ok && conn.OneServer() {
		return 0
	}

	return script.Slot(key)
}

func (r *Replicas) keepPlan(key string, plan waitPlan) {
	slot := r.slotOf(key)

	r.mu.Lock()
	defer r.mu.Unlock()

	r.plans[slot] = plan
}

func (r *Replicas) forgetPlan(key string) {
	slot := r.slotOf(key)

	r.mu.Lock()
	defer r.mu.Unlock()

	delete(r.plans, slot)
}

// planFor returns the cached plan for the server of key, or creates one.
func (r *Replicas) planFor(ctx context.Context, key string) (waitPlan, error) {
	slot := r.slotOf(key)

	r.mu.Lock()
	plan, known := r.plans[slot]
	r.mu.Unlock()

	if known && (plan.waitErr == nil || time.Since(plan.createdAt) < probeAfter) {
		return plan, nil
	}

	plan, err := r.makePlan(ctx, key, errors.Is(plan.waitErr, errUnconfirmed))
	if err == nil {
		r.keepPlan(key, plan)
	}

	return plan, err
}

// CheckReplicas returns the number of replicas that Replicas would wait for on the server of key, or an error that matches
// ErrCantWait. It leaves no keys behind.
func CheckReplicas(ctx context.Context, conn script.Runner, key string, withSentinels bool) (waitsFor int, err error) {
	r := NewReplicas(conn)
	r.needsRunID = withSentinels
	const needsProof = true
	plan, err := r.makePlan(ctx, key, needsProof)
	return plan.replicas, cmp.Or(err, plan.waitErr)
}

// ErrNoIdentity means that scripts can't distinguish a primary from its replacement.
var ErrNoIdentity = errors.New("the server exposes neither master_replid nor run_id to scripts")

// CheckIdentity returns ErrNoIdentity if scripts can't identify the server of key.
func (r *Replicas) CheckIdentity(ctx context.Context, key string) error {
	_, primary, err := r.send(ctx, script.Probe, []string{key}, nil, waitPlan{})
	switch {
	case err != nil && !errors.Is(err, ErrCantWait):
		return err
	case primary.RunID == "" && primary.ReplID == "":
		return ErrNoIdentity
	}

	return nil
}

// makePlan probes the server. If needsProof is set and the server reports no offsets, its replicas must acknowledge a test
// write.
func (r *Replicas) makePlan(ctx context.Context, key string, needsProof bool) (plan waitPlan, err error) {
	_, primary, err := r.send(ctx, script.Probe, []string{key}, nil, plan)
	if errors.Is(err, ErrCantWait) && !r.needsRunID {
		info, plainErr := script.PlainInfo(ctx, r.conn, "replication")
		switch plain := ParsePlainPrimary(info); {
		case plainErr != nil: // keep the first error
		case plain.HidesReplicas:
			err = errHidden
		default:
			plan.plainInfo = true
			primary, err = plain, nil
		}
	}

	if err == nil && primary.Live() > 0 {
		err = r.tryWait(ctx, key, primary)
	}

	if err == nil && primary.Live() > 0 && primary.LacksOffsets && needsProof {
		primary, err = r.poll(ctx, key, plan, primary)
		if err == nil && len(primary.Lacking()) > 0 {
			err = errUnconfirmed
		}
	}

	if err != nil && !errors.Is(err, ErrCantWait) {
		return plan, err
	}

	plan.replicas, plan.waitErr, plan.createdAt = primary.Live(), err, time.Now()
	return plan, nil
}

// tryWait checks that WAIT is allowed. If it were rejected after a real script, that script's reply would be lost.
func (r *Replicas) tryWait(ctx context.Context, key string, p Primary) (err error) {
	defer script.Recover(&err)

	waiter, ok := r.conn.(WaitConn)
	if !ok {
		return fmt.Errorf("%w: %T has no method EvalWait", ErrCantWait, r.conn)
	}

	_, _, err = waiter.EvalWait(ctx, script.Probe.Source(), []string{key}, nil, 0, time.Millisecond)
	switch answer := script.ErrorText(err); {
	case answer == "":
		return err
	case script.Denied(answer) && !p.LacksOffsets:
		return ErrWaitDenied
	case script.Denied(answer), script.Code(answer) == "ERR" && !wasNotRun(err) && !script.IsWaitOnReplica(answer):
		return fmt.Errorf("%w: the server refuses WAIT: %s", ErrCantWait, answer)
	}

	return nil // unrelated to WAIT, so leave it to the real script
}

func wasNotRun(err error) bool {
	answer := script.ErrorText(err)
	return answer != "" && script.NoEffect(script.Code(answer), answer)
}

// runAndWait runs a script, followed by WAIT unless the plan has no replicas.
func (r *Replicas) runAndWait(ctx context.Context, s *script.Script, keys, args []string, plan waitPlan) (reply any, have int, err error) {
	defer script.Recover(&err)

	if plan.replicas > 0 {
		timeout := waitTimeout(ctx, cmp.Or(plan.timeout, maxWait), 4)
		reply, have, err = r.conn.(WaitConn).EvalWait(ctx, s.Source(), keys, args, plan.replicas, timeout)
	}

	if plan.replicas == 0 || wasNotRun(err) { // unlike EvalWait, Run follows Cluster redirections
		reply, err = s.Run(ctx, r.conn, &r.shebang, keys, args)
	}

	return reply, have, err
}

// send is like runAndWait, but also returns the replication state from before the script's writes.
func (r *Replicas) send(ctx context.Context, s *script.Script, keys, args []string, plan waitPlan) (reply any, p Primary, err error) {
	if plan.plainInfo {
		info, err := script.PlainInfo(ctx, r.conn, "replication")
		if err != nil {
			return nil, p, err
		}

		reply, have, err := r.runAndWait(ctx, s, keys, args, plan)
		return reply, ParsePlainPrimary(info).AfterWait(have), err
	}

	reply, have, err := r.runAndWait(ctx, s.Inside(wrapper), keys, args, plan)
	if err != nil {
		return nil, p, err
	}

	parts, _ := reply.([]any)
	if len(parts) != 3 {
		return nil, p, fmt.Errorf("unexpected reply %v", reply)
	}

	info, _ := parts[0].(string)
	runID, hasInfo := parts[1].(string)
	switch {
	case hasInfo:
		p = ParsePrimary(runID, info).AfterWait(have)
		if p.HidesReplicas {
			err = errHidden
		}

		return parts[2], p, err
	case strings.Contains(info, "section ("): // a server without this section has no replicas
		return parts[2], p, nil
	case script.Denied(info):
		return parts[2], p, fmt.Errorf("%w: the Redis user needs the +info permission", ErrCantWait)
	}

	return parts[2], p, fmt.Errorf("%w: the server refuses INFO in a script: %s", ErrCantWait, info)
}

// waitTimeout returns a WAIT timeout: the time left in ctx divided by parts, capped at longest.
func waitTimeout(ctx context.Context, longest time.Duration, parts int) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(min(longest, time.Until(deadline)/time.Duration(parts)), time.Millisecond) // 0 would be no timeout
	}

	return longest
}

// confirm polls the primary until the required replicas have a script's writes. written is the state that the script
// reported.
func (r *Replicas) confirm(ctx context.Context, key string, plan waitPlan, written Primary, need Need) (Primary, error) {
	now, began := written, time.Now()
	for pause := time.Duration(0); ; pause = pollEvery {
		lacking, err := r.findLacking(ctx, now, need)
		if err != nil || len(lacking) == 0 {
			return now, err
		}

		if now.IsUnconfirmed(time.Since(began)) {
			return now, errUnconfirmed
		}

		late := explainLacking(now, lacking[0])
		if time.Since(began) > MaxConfirm || backoff.Sleep(ctx, pause, nil) != nil {
			return now, late
		}

		polled, err := r.poll(ctx, key, plan, now)
		if err != nil {
			return now, fmt.Errorf("%w (%v)", late, err)
		}

		var same bool
		if now, same = polled.After(written); !same {
			return now, errReplaced
		}
	}
}

// poll rereads the replication state. Without offsets, this takes another write and another WAIT, because WAIT covers only
// the writes on its own connection.
func (r *Replicas) poll(ctx context.Context, key string, plan waitPlan, last Primary) (p Primary, err error) {
	if !last.LacksOffsets {
		_, p, err = r.send(ctx, script.Probe, []string{key}, nil, waitPlan{})
		return p, err
	}

	plan.replicas, plan.timeout = last.Live(), maxCountWait
	_, p, err = r.send(ctx, touchScript, []string{key + ":lk-touch"}, nil, plan)
	if script.Denied(script.ErrorText(err)) { // so the replicas stay unconfirmed
		return last, nil
	}

	return p, err
}

// explainLacking returns the error for a replica that lacks a write of p.
func explainLacking(p Primary, addr string) error {
	if addr == hiddenAddr {
		return fmt.Errorf("%w: a replica %s has left, and an unresponsive Sentinel may have promoted it", ErrNotReplicated, addr)
	}

	if slices.ContainsFunc(p.Replicas, func(r Replica) bool { return r.Addr == addr }) {
		return fmt.Errorf("%w: the replica %s does not have it", ErrNotReplicated, addr)
	}

	return fmt.Errorf("%w: the replica %s does not have it, and is disconnected from the primary; "+
		"if this persists, repair the link; replica-priority 0 unblocks the locks, "+
		"but rules out a failover to that replica until you undo it", ErrNotReplicated, addr)
}

// explainReplaced returns errReplaced, adding the address of the replica being promoted if it is known.
func explainReplaced(addr string) error {
	if addr == "" {
		return errReplaced
	}

	return fmt.Errorf("%w: the Sentinels are promoting %s, and if that hangs, they give up only after their failover-timeout", errReplaced, addr)
}

// findLacking returns the required replicas that haven't acknowledged the write yet.
func (r *Replicas) findLacking(ctx context.Context, p Primary, need Need) ([]string, error) {
	if r.sentinels == nil || r.sentinels.recent().AllHaveWrite(p) {
		return p.Lacking(), nil
	}

	views, err := r.sentinels.query(ctx)
	switch {
	case err != nil:
		return nil, err
	case views.Replace(p):
		return nil, explainReplaced(views.Promoted(p))
	case need.OnlyPrimary:
		return nil, nil
	case r.departures.mayBePromoted(p, views):
		return []string{hiddenAddr}, nil
	}

	return views.Lacking(p, need.Urgent), nil
}
