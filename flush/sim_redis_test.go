package flush

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// This file has the events that happen to the simulated Redis: restarts, failovers and FLUSHDB.

// A simServer is what the primary says about its past.
type simServer struct {
	number     int // grows with each restart and failover, and gives the run ID and the replication ID
	former     int // the server whose stream of writes it continues
	startedAt  int64
	wasReplica bool
	hasAOF     bool
	flushes    int
}

// longAgo is when the servers of a schedule were started.
const longAgo = simStart - int64(24*time.Hour/time.Microsecond)

func (w *world) describeRedis() string {
	s, received := w.server, 0
	if s.wasReplica {
		received = 1
	}
	info := fmt.Sprintf("run_id:%016d\r\nmaster_replid:%012d\r\nmaster_replid2:%012d\r\ncluster_enabled:0\r\n", s.number, s.number, s.former)
	info += fmt.Sprintf("server_time_usec:%d\r\nuptime_in_seconds:%d\r\ntotal_net_repl_input_bytes:%d\r\n", w.now, w.now/1e6-s.startedAt/1e6, received)
	if s.hasAOF && w.flaw != ignoresAOF {
		info += "aof_enabled:1\r\n"
	}
	if s.flushes > 0 {
		info += fmt.Sprintf("cmdstat_flushdb:calls=%d,usec=9,usec_per_call=9.00\r\n", s.flushes)
	}
	if w.takes != nil && w.replica != nil {
		info += fmt.Sprintf("slave0:ip=replica,port=1,state=online,offset=%d,lag=0\r\nmaster_repl_offset:%d\r\n", w.replica.offset, w.offset)
	}
	return info
}

// A redisCopy is a replica or a snapshot, with what the oracle knew when it was made.
type redisCopy struct {
	server  *memredis.Server
	primary int   // simServer.number
	offset  int   // world.offset
	counter int   // world.counter
	at      int64 // world.now

	written amounts
	truths  map[*truth]truthCopy
}

func (w *world) copyRedis() *redisCopy {
	c := &redisCopy{server: w.redis.Clone(), primary: w.server.number, offset: w.offset, counter: w.counter, at: w.now}
	if w.takes != nil {
		c.written = maps.Clone(w.takes.written)
		return c
	}
	c.truths = make(map[*truth]truthCopy)
	for _, t := range w.truths {
		c.truths[t] = t.copy()
	}
	return c
}

// replicate gives the replica all writes.
func (w *world) replicate() {
	if w.replica != nil {
		w.replica = w.copyRedis()
	}
}

// saveRedis gives all writes to the replica and to the snapshot.
func (w *world) saveRedis() {
	w.replicate()
	if w.events.snapshot != nil {
		w.events.snapshot = w.copyRedis()
	}
}

// restartRedis restarts the primary with all its data.
func (w *world) restartRedis() {
	w.note("-", redisRestarts, nil)
	w.changeServer(simServer{former: w.server.number, startedAt: w.now}, w.redis)
	w.replicate()
	clear(w.loaded)
	w.cutRedis()
}

// restartFromSnapshot kills the primary. As Redis does, it continues the stream of writes that the snapshot names.
func (w *world) restartFromSnapshot() {
	w.note("-", redisRestored, nil)
	c := w.events.snapshot
	w.changeServer(simServer{former: c.primary, startedAt: w.now}, c.server)
	w.rollBack(c).mustHalt = true
	clear(w.loaded)
	w.mayCutRedis()
}

// restartFromAOF cuts the power while the application and the workers are busy. The file lacks what they did last.
func (w *world) restartFromAOF() {
	c := w.copyRedis()
	w.keepBusy()
	w.note("-", powerCut, nil)
	w.changeServer(simServer{startedAt: w.now, hasAOF: true}, c.server)
	mayHalt := w.events.mayHalt
	w.rollBack(c)
	w.events.mayHalt = mayHalt
	clear(w.loaded)
	w.cutRedis()
}

// keepBusy lets the application write, and the workers go on for a moment.
func (w *world) keepBusy() {
	for range 3 {
		if w.takes == nil {
			w.produce(w.truths[w.rng.IntN(len(w.truths))])
		} else {
			w.produceItems(&w.takes.mappings[w.rng.IntN(len(w.takes.mappings))])
		}
	}
	w.runFor(6 * tick)
}

// failOverToStale promotes a replica that has lost its connection some time ago, so that no WAIT has counted it.
func (w *world) failOverToStale() {
	w.note("-", staleFailover, nil)
	c := w.events.snapshot
	w.changeServer(simServer{former: c.primary, startedAt: longAgo, wasReplica: true}, c.server)
	w.rollBack(c)
	w.mayCutRedis()
}

// failOver promotes the replica. Replies that the old primary has sent still arrive.
func (w *world) failOver() {
	w.note("-", ordinaryFailover, nil)
	if w.now-w.replica.at >= flushstate.FailoverLoss.Microseconds() { // it would not be an ordinary one
		w.replicate()
	}
	w.changeServer(simServer{former: w.server.number, startedAt: longAgo, wasReplica: true}, w.replica.server)
	w.replaceRedis(w.replica)
}

// failOverAsPlanned promotes the replica once it has all writes.
func (w *world) failOverAsPlanned() {
	w.note("-", plannedFailover, nil)
	w.changeServer(simServer{former: w.server.number, startedAt: longAgo, wasReplica: true}, w.redis)
	w.replicate()
	w.mayCutRedis()
}

// changeServer makes another server the primary. It has the data of kept.
//
// A server names only the one before it, and counts only its own calls of FLUSHDB. So if an earlier loss has not been
// dealt with in these data, nothing shows any more that it was harmless, and the job may halt.
func (w *world) changeServer(next simServer, kept *memredis.Server) {
	e, fields := &w.events, kept.Peek(w.keys.Control).Fields
	if flushstate.ParsePosition(fields["position"]).IsBehind(e.formerPosition) || (w.server.flushes > 0 && fields["database"] == "") {
		e.mayHalt = true
	}
	e.formerPosition = e.newestPosition
	next.number = w.server.number + 1
	w.server = next
	w.late = slices.DeleteFunc(w.late, func(r *request) bool { return len(r.keys) > 0 && e.kinds != nil })
}

// rollBack makes an old copy the primary. It may have entries that are written already.
func (w *world) rollBack(c *redisCopy) *redisLoss {
	w.events.mayHalt = true
	if k := w.takes; k != nil {
		k.wasRestored, k.mayHalt = true, true
		for a, n := range k.written {
			k.undone[a] += max(0, n-c.written[a])
		}
	}
	return w.replaceRedis(c)
}

// replaceRedis makes a copy the primary, and returns what is lost by that.
func (w *world) replaceRedis(c *redisCopy) *redisLoss {
	w.redis = c.server.Clone()
	if w.takes != nil {
		w.takes.written = maps.Clone(c.written)
	}
	for _, t := range w.truths {
		t.goBackTo(c.truths[t])
	}
	w.replicate()
	if snapshot := w.events.snapshot; snapshot != nil && snapshot.offset >= c.offset {
		w.events.snapshot = w.copyRedis()
	}
	return w.noteLoss(c.counter)
}

// flushRedis is the application's FLUSHDB.
func (w *world) flushRedis() {
	w.note("-", redisEmptied, nil)
	w.redis.DeleteAll()
	w.server.flushes++
	isHarmless := w.admin.job.Routes.OnlyTake() && w.server.number == 1
	mayDiffer := w.events.wasEdited || w.events.has(databaseFailsOver) || w.events.has(jobMoves) // a new worker's file or database, from the last one's
	w.events.mayHalt = w.events.mayHalt || !isHarmless || mayDiffer
	loss := w.noteLoss(0)
	loss.mustHalt, loss.isFlush = !isHarmless, true
	if k := w.takes; k != nil {
		received := w.received()
		for a, n := range k.written {
			k.undone[a] += max(0, n-received[a])
			k.written[a] = min(n, received[a])
		}
	} else {
		w.forgetKeys()
	}
	w.saveRedis()
}

// mayCutRedis sometimes ends the requests that are on their way. Otherwise the clients connect again unnoticed.
func (w *world) mayCutRedis() {
	if w.rng.IntN(2) == 0 {
		w.cutRedis()
	}
}

func (w *world) cutRedis() {
	for _, r := range w.ready() {
		if len(r.keys) > 0 {
			w.cut(r, errCut)
		}
	}
}
