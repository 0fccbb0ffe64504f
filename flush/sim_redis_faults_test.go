package flush

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/memredis"
)

// This file simulates Redis replication, restarts, failovers and FLUSHDB.

// primaryInfo is what INFO reveals about the primary's history.
type primaryInfo struct {
	id         int // the run ID and replication ID; increases with each restart and failover
	previousID int // the server whose replication stream it continues
	startedAt  int64
	wasReplica bool
	hasAOF     bool
	flushes    int
}

// longAgo is the start time of servers that haven't restarted during the run.
const longAgo = simStart - int64(24*time.Hour/time.Microsecond)

// redisInfo returns the reply to INFO.
func (w *world) redisInfo() string {
	p := w.primary
	replicatedBytes := 0
	if p.wasReplica {
		replicatedBytes = 1
	}

	info := fmt.Sprintf("run_id:%016d\r\nmaster_replid:%012d\r\nmaster_replid2:%012d\r\n", p.id, p.id, p.previousID)
	info += "cluster_enabled:0\r\n"
	info += fmt.Sprintf("server_time_usec:%d\r\nuptime_in_seconds:%d\r\n", w.now, w.now/1e6-p.startedAt/1e6)
	info += fmt.Sprintf("total_net_repl_input_bytes:%d\r\n", replicatedBytes)
	if p.hasAOF && w.bug != ignoresAOF {
		info += "aof_enabled:1\r\n"
	}
	if p.flushes > 0 {
		info += fmt.Sprintf("cmdstat_flushdb:calls=%d,usec=9,usec_per_call=9.00\r\n", p.flushes)
	}
	if w.takes != nil && w.replica != nil {
		info += fmt.Sprintf("slave0:ip=replica,port=1,state=online,offset=%d,lag=0\r\n", w.replica.replOffset)
		info += fmt.Sprintf("master_repl_offset:%d\r\n", w.replOffset)
	}
	return info
}

// A redisCopy is a replica or a snapshot, together with the model at the time of the copy.
type redisCopy struct {
	data       *memredis.Server
	primaryID  int
	replOffset int
	writeSeq   int
	copiedAt   int64

	written amounts                   // for the take workload
	keys    map[*keyModel]keySnapshot // for the mirror workload
}

func (w *world) copyRedis() *redisCopy {
	c := &redisCopy{
		data: w.redis.Clone(), primaryID: w.primary.id, replOffset: w.replOffset, writeSeq: w.writeSeq, copiedAt: w.now,
	}
	if w.takes != nil {
		c.written = maps.Clone(w.takes.written)
		return c
	}

	c.keys = make(map[*keyModel]keySnapshot)
	for _, key := range w.mirror.keys {
		c.keys[key] = key.snapshot()
	}
	return c
}

// replicate brings the replica up to date, if there is one.
func (w *world) replicate() {
	if w.replica != nil {
		w.replica = w.copyRedis()
	}
}

// saveRedis brings the replica and the snapshot up to date.
func (w *world) saveRedis() {
	w.replicate()
	if w.events.snapshot != nil {
		w.events.snapshot = w.copyRedis()
	}
}

func (w *world) setRedisClockBack() {
	w.now -= w.rng.Int64N((3 * time.Second).Microseconds())
	w.log(noActor, clockJumpsBack, nil)
}

// restartRedis restarts the primary without losing data.
func (w *world) restartRedis() {
	w.log(noActor, redisRestarts, nil)
	w.switchPrimary(primaryInfo{previousID: w.primary.id, startedAt: w.now}, w.redis)
	w.replicate()
	clear(w.loadedScripts)
	w.disconnectRedis()
}

// restartFromSnapshot kills the primary. Like real Redis, it then continues the snapshot's replication stream.
func (w *world) restartFromSnapshot() {
	w.log(noActor, redisRestored, nil)
	snapshot := w.events.snapshot
	w.switchPrimary(primaryInfo{previousID: snapshot.primaryID, startedAt: w.now}, snapshot.data)
	loss := w.rollBackRedis(snapshot)
	loss.mustHalt = true
	clear(w.loadedScripts)
	w.maybeDisconnectRedis()
}

// restartFromAOF simulates a power failure under load. The append-only file is missing the most recent writes.
func (w *world) restartFromAOF() {
	synced := w.copyRedis()
	w.keepBusy()

	w.log(noActor, powerFailure, nil)
	w.switchPrimary(primaryInfo{startedAt: w.now, hasAOF: true}, synced.data)
	mayHalt := w.events.mayHalt
	w.rollBackRedis(synced)
	w.events.mayHalt = mayHalt // so small a loss doesn't justify a halt
	clear(w.loadedScripts)
	w.disconnectRedis()
}

// keepBusy makes a few application writes, and runs the workers for about a second.
func (w *world) keepBusy() {
	for range 3 {
		if w.takes == nil {
			w.produceChange(w.randomKey())
		} else {
			w.produceItems(w.randomTakeMapping())
		}
	}
	w.runFor(6 * tick)
}

func promotedReplicaOf(primaryID int) primaryInfo {
	return primaryInfo{previousID: primaryID, startedAt: longAgo, wasReplica: true}
}

// failOverToStaleReplica promotes a replica that disconnected a while ago, so no WAIT has counted it since.
func (w *world) failOverToStaleReplica() {
	w.log(noActor, staleFailover, nil)
	stale := w.events.snapshot
	w.switchPrimary(promotedReplicaOf(stale.primaryID), stale.data)
	w.rollBackRedis(stale)
	w.maybeDisconnectRedis()
}

// failOverRedis promotes the replica. Replies that the old primary has already sent still arrive.
func (w *world) failOverRedis() {
	w.log(noActor, ordinaryFailover, nil)
	if w.now-w.replica.copiedAt >= flushstate.FailoverLoss.Microseconds() { // too much lag for an ordinary failover
		w.replicate()
	}
	w.switchPrimary(promotedReplicaOf(w.primary.id), w.replica.data)
	w.replaceRedisData(w.replica)
}

// switchOverRedis promotes a replica that has caught up.
func (w *world) switchOverRedis() {
	w.log(noActor, plannedFailover, nil)
	w.switchPrimary(promotedReplicaOf(w.primary.id), w.redis)
	w.replicate()
	w.maybeDisconnectRedis()
}

// switchPrimary changes the primary's identity. data is what the new primary will contain.
//
// A server reports only its immediate predecessor and its own FLUSHDB calls. If data includes an earlier loss that no
// worker has handled, the evidence that it was harmless is now gone, so the job may halt.
func (w *world) switchPrimary(next primaryInfo, data *memredis.Server) {
	control := data.Peek(w.keys.Control).Fields
	hasUnhandledLoss := flushstate.ParsePosition(control["position"]).IsBehind(w.events.positionAtSwitch)
	hasUnhandledFlush := w.primary.flushes > 0 && control["database"] == ""
	if hasUnhandledLoss || hasUnhandledFlush {
		w.events.mayHalt = true
	}

	w.events.positionAtSwitch = w.events.newestPosition
	next.id = w.primary.id + 1
	w.primary = next
	if w.events.enabled() {
		w.delayed = slices.DeleteFunc(w.delayed, (*request).hasKeys)
	}
}

// rollBackRedis restores an old copy, which may contain entries that are already in the database.
func (w *world) rollBackRedis(c *redisCopy) *redisLoss {
	w.events.mayHalt = true
	if model := w.takes; model != nil {
		model.wasRestored, model.mayHalt = true, true
		for acct, amount := range model.written {
			model.rolledBack[acct] += max(0, amount-c.written[acct])
		}
	}
	return w.replaceRedisData(c)
}

// replaceRedisData resets Redis and the model to a copy, and returns the resulting loss.
func (w *world) replaceRedisData(c *redisCopy) *redisLoss {
	w.redis = c.data.Clone()
	if w.takes != nil {
		w.takes.written = maps.Clone(c.written)
	}
	for _, key := range w.mirror.keys {
		key.revertTo(c.keys[key])
	}

	w.replicate()
	if snapshot := w.events.snapshot; snapshot != nil && snapshot.replOffset >= c.replOffset {
		w.events.snapshot = w.copyRedis()
	}
	return w.recordLossAfter(c.writeSeq)
}

// flushRedis simulates a FLUSHDB by the application.
func (w *world) flushRedis() {
	w.log(noActor, redisFlushed, nil)
	w.redis.DeleteAll()
	w.primary.flushes++

	isHarmless := w.admin.job.Routes.OnlyTake() && w.primary.id == 1
	// The next worker may have another config or database than the previous one.
	setupMayDiffer := w.events.wasEdited || w.events.has(databaseFailover) || w.events.has(databaseMigrated)
	w.events.mayHalt = w.events.mayHalt || !isHarmless || setupMayDiffer
	loss := w.recordLossAfter(0)
	loss.mustHalt = !isHarmless
	loss.isFlush = true

	if model := w.takes; model != nil {
		received := w.received()
		for acct, amount := range model.written {
			model.rolledBack[acct] += max(0, amount-received[acct])
			model.written[acct] = min(amount, received[acct])
		}
	} else {
		w.recordAllKeysLost()
	}
	w.saveRedis()
}

// maybeDisconnectRedis either fails the in-flight requests, or lets the clients reconnect transparently.
func (w *world) maybeDisconnectRedis() {
	if w.oneIn(2) {
		w.disconnectRedis()
	}
}

func (w *world) disconnectRedis() {
	for _, r := range w.runnable() {
		if r.hasKeys() {
			w.failRequest(r, errConnLost)
		}
	}
}
