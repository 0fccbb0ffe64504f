package flush

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// A simConn is a connection to the simulated Redis.
type simConn struct {
	world *world
	proc  *process // if nil, requests run immediately
}

func (c *simConn) OneServer() bool { return true }
func (c *simConn) InProcess() bool { return true }

func (c *simConn) Listen(context.Context, string, func(), func(string)) error { return errConnLost }

func (c *simConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	source, _ := c.world.scriptSources.LoadOrStore(sha, sourcesBySHA()[sha])
	return c.send(ctx, c.newRequest(scriptCall{source: source.(string), bySHA: true, keys: keys, args: args}))
}

func (c *simConn) Eval(ctx context.Context, source string, keys, args []string) (any, error) {
	c.world.scriptSources.Store(memredis.Compile(source).SHA, source)
	return c.send(ctx, c.newRequest(scriptCall{source: source, keys: keys, args: args}))
}

// EvalWait runs a script followed by WAIT, which sometimes times out.
func (c *simConn) EvalWait(
	_ context.Context, source string, keys, args []string, replicas int, _ time.Duration,
) (any, int, error) {
	w := c.world
	r := c.newRequest(scriptCall{source: source, keys: keys, args: args})
	runScript := r.steps[0]

	var primaryID, acks int
	eval := func() {
		primaryID = w.primary.id
		acks = 0 // the request may be resent
		runScript()
	}
	wait := func() {
		switch {
		case primaryID != w.primary.id:
			r.reply, r.err = nil, errConnLost
		case w.bug == noWaitAfterTake && r.name == "take", w.bug == noWaitAfterList && r.name == "parcels":
			acks = 1
		case replicas > 0 && !w.oneIn(16):
			acks = 1
			w.replicate()
		}
	}
	r.steps = executeThenReply(eval, wait)

	err := w.submit(r)
	return r.reply, acks, err
}

func (c *simConn) send(ctx context.Context, r *request) (any, error) {
	r.scan, _ = pprof.Label(ctx, scan.ProfileLabel)
	if c.proc == nil {
		r.steps[0]()
		return r.reply, r.err
	}

	err := c.world.submit(r)
	return r.reply, err
}

// writeScripts is the set of scripts that could do damage by arriving late.
var writeScripts = map[string]bool{
	"ack": true, "advance": true, "hold": true, "unhold": true, "control": true, "intake": true, "touch": true,
	"epoch": true, "digest": true, "written": true, "take": true, "parcels": true, "pick": true, "listed": true,
	"noted": true,
}

func (c *simConn) newRequest(call scriptCall) *request {
	compiled := memredis.Compile(call.source)
	call.script, call.sha = compiled.Name, compiled.SHA

	r := &request{proc: c.proc, name: call.script, keys: call.keys, args: call.args}
	r.canArriveLate = writeScripts[call.script]
	r.steps = executeThenReply(func() { r.reply, r.err = c.world.execute(c.proc, call) })
	return r
}

// A scriptCall is one invocation of a Lua script, with its result.
type scriptCall struct {
	script      string // its name
	source, sha string
	bySHA       bool // EVALSHA rather than EVAL
	keys, args  []string
	reply       any
	err         error
}

// deferredSet returns the set to which a call of the hold script moves marks.
func (c scriptCall) deferredSet() string { return c.keys[3] }

func (c scriptCall) String() string {
	keys := lists.Map(c.keys, func(key string) string { return strings.TrimPrefix(key, simPrefix) })
	return strings.Join(strings.Fields(fmt.Sprintf("%q %q -> %v %v", keys, c.args, c.reply, c.err)), " ")
}

// execute runs a script, and has the oracle check its effects. p may be nil.
func (w *world) execute(p *process, call scriptCall) (any, error) {
	const itemLimitArg = 1 // see items.lua
	w.now += w.rng.Int64N(3)
	before := w.snapshotMarks()
	switch {
	case call.script == "hold":
		before.deferred = maps.Clone(w.redis.Peek(call.deferredSet()).Scores)
	case call.script == "intake" && p != nil && w.bug == intakeNotAtomic:
		w.runNonAtomicIntake(p, call.keys)
		return int64(0), nil
	case call.script == "items" && call.args[itemLimitArg] != "0":
		call.args[itemLimitArg] = fmt.Sprint(1 + w.rng.IntN(8)) // force small pages
	}

	call.reply, call.err = w.runScript(call)
	actor := noActor
	if p != nil {
		actor = p.name
	}
	w.log(actor, call.script, call)
	if call.err != nil {
		return call.reply, call.err
	}

	w.replOffset += 100
	w.injectBugAfterScript(call)
	w.checkHaltsHaveCauses(call.script)
	if w.takes == nil {
		return w.checkMirrorScript(p, call, before), nil
	}
	w.now += 1000 + w.rng.Int64N(1000)
	w.checkTakeScript(p, call)
	return call.reply, nil
}

func (w *world) runScript(call scriptCall) (any, error) {
	if call.bySHA && !w.loadedScripts[call.sha] {
		return nil, lockkeeper.NewReplyError("NOSCRIPT No matching script. Please use EVAL.")
	}
	w.loadedScripts[call.sha] = true

	reply, err := w.redis.Run(memredis.Compile(w.bug.patch(call.script, call.source)), call.keys, call.args)
	if (err != nil && !strings.HasPrefix(err.Error(), "READONLY")) || call.script == "" {
		w.failf("%s: %q: %v", scriptFailed, call.script, err)
	}
	return reply, err
}

// command runs a Redis command immediately.
func (w *world) command(name, key string, args ...string) {
	if _, err := w.redis.Do(append([]string{name, key}, args...)...); err != nil {
		panic(err) // the simulation's commands are valid
	}
}

// control returns the job's control hash.
func (w *world) control() map[string]string { return w.redis.Peek(w.keys.Control).Fields }

func (w *world) isHalted() bool {
	control := w.control()
	return control["restored"] != "" || control["emptied"] != ""
}

// isPaused reports whether the job or any of its mappings is paused.
func (w *world) isPaused() bool {
	for field := range w.control() {
		if strings.HasPrefix(field, "pause") {
			return true
		}
	}
	return false
}

// isProtectivePause reports whether a field of the control hash pauses a mapping because its keys were reinterpreted.
func isProtectivePause(field, value string) bool {
	return strings.HasPrefix(field, "pause:") && strings.Contains(value, `"change":`)
}

// isParked reports whether Redis lists a key or an entry as parked.
func (w *world) isParked(name string) bool {
	_, ok := w.redis.Peek(w.keys.Parked).Fields[name]
	return ok
}

// simEntryName returns the name under which an entry is parked.
func simEntryName(key, id string) string { return key + " entry " + id }

const (
	stagingLogKey = simPrefix + "parcels"
	noBatchID     = "0" // precedes the first batch
)

// stagingLog returns the ID of the last dropped batch, followed by those of the staged batches.
func (w *world) stagingLog() []string {
	return strings.Fields(cmp.Or(w.redis.Peek(stagingLogKey).Fields["ids"], noBatchID))
}

func (w *world) stagedBatches() []string { return w.stagingLog()[1:] }
