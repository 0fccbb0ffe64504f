package monitor

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// StateNoWrites is the state while Redis answers reads, but refuses writes.
const StateNoWrites = "REDIS REFUSES WRITES"

var writesScript = script.New(script.Text(luaFiles, "writes"))

// probeTimeout limits the wait for a server that holds back writes, as in a planned failover.
const probeTimeout = 3 * time.Second

// probeName is the end of the name of a key that does not exist.
var probeName = rand.Text() + ":lk-probe"

// refusalMessages has the cause and the remedy of each refusal.
var refusalMessages = map[script.WriteRefusal]struct{ cause, do string }{
	script.CantSave:       {"can't save to disk (MISCONF)", "see the Redis log; the disk is probably full"},
	script.OutOfMemory:    {"has reached maxmemory (OOM)", "raise maxmemory, or free memory"},
	script.TooFewReplicas: {"has fewer replicas than min-replicas-to-write (NOREPLICAS)", "bring the replicas back, or lower that setting"},
	script.IsReplica:      {"is a replica (READONLY)", "connect to the primary, or promote this server"},
}

// ProbeWrites returns a state if Redis, or a primary of a cluster, refuses all writes. It changes no data. It returns
// nil if it can't tell: the caller's reads report a server that does not answer.
func ProbeWrites(ctx context.Context, locks *lockkeeper.Client) *State {
	return probeWrites(ctx, locks, &script.ShebangSupport{})
}

func probeWrites(ctx context.Context, locks *lockkeeper.Client, shebang *script.ShebangSupport) *State {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	keys := probeKeys(ctx, locks)
	refusals := make([]script.WriteRefusal, len(keys))
	var probes sync.WaitGroup
	for i, key := range keys {
		probes.Go(func() {
			reply, err := writesScript.Run(ctx, locks.Conn(), shebang, []string{key}, nil)
			line, _ := reply.(string)
			var refusal *lockkeeper.ReplyError
			if errors.As(err, &refusal) {
				line = refusal.Line()
			}

			refusals[i] = script.ClassifyWriteRefusal(line)
		})
	}

	probes.Wait()
	i := slices.IndexFunc(refusals, func(r script.WriteRefusal) bool { return r != script.NoWriteRefusal })
	if i < 0 {
		return nil
	}

	server := "the server"
	if len(keys) > 1 {
		server = "the primary of slot " + strconv.Itoa(int(script.Slot(keys[i])))
	}

	words := refusalMessages[refusals[i]]
	return newFailure(StateNoWrites, server+" "+words.cause+", so locks can't be acquired on it", words.do)
}

// probeKeys returns the name of a key on each primary that can have keys of Lockkeeper.
func probeKeys(ctx context.Context, locks *lockkeeper.Client) []string {
	prefix := locks.Prefix()
	var slots []uint16
	if !strings.ContainsAny(prefix, "{}") {
		slots = script.LastSlots(readSlotRanges(ctx, locks.Conn()))
	}

	if slots == nil {
		return []string{prefix + probeName}
	}

	keys := make([]string, len(slots))
	for i, slot := range slots {
		keys[i] = tagOfSlot(prefix, slot%script.Slots) + probeName
	}

	return keys
}

// tagOfSlot returns a hash tag that leads to a slot, and that the rights to Lockkeeper's keys cover.
func tagOfSlot(prefix string, slot uint16) string {
	for n := 0; ; n++ {
		tag := "{" + prefix + strconv.Itoa(n) + "}"
		if script.Slot(tag) == slot {
			return tag
		}
	}
}

// readSlotRanges returns the slots of a cluster, or nil.
func readSlotRanges(ctx context.Context, conn lockkeeper.Conn) []script.SlotRange {
	one, canTell := conn.(lockkeeper.OneServer)
	commander, canAsk := conn.(lockkeeper.Commander)
	if !canAsk || (canTell && one.OneServer()) {
		return nil
	}

	var reply any
	_ = script.Catch(func() (err error) { // without an answer, there are no ranges
		reply, err = commander.Command(ctx, "CLUSTER", "SLOTS")
		return err
	})
	return script.ParseSlotRanges(reply)
}

// WriteRefusal is ProbeWrites for callers that share the answer.
func (c *Collector) WriteRefusal(ctx context.Context) *State {
	return get(ctx, c.cache, "writes", func(ctx context.Context) (*State, error) { return probeWrites(ctx, c.locks, &c.shebang), nil }).Value
}

// PutFirst returns the states with an urgent one before them, which replaces OK. urgent may be nil.
func PutFirst(urgent *State, states []State) []State {
	if urgent == nil {
		return states
	}

	others := slices.DeleteFunc(slices.Clone(states), func(s State) bool { return s.Name == StateOK || s.Name == urgent.Name })
	return append([]State{*urgent}, others...)
}

// WithRefusal returns a copy of the job's state with the result of ProbeWrites.
func (s Flush) WithRefusal(refusal *State) *Flush {
	s.refusal = refusal
	s.States = PutFirst(refusal, s.States)
	s.State = s.States[0].Name
	return &s
}

// WithRefusal returns a copy of the schedule's state with the result of ProbeWrites.
func (s Schedule) WithRefusal(refusal *State) *Schedule {
	s.States = PutFirst(refusal, s.States)
	s.State = s.States[0].Name
	return &s
}

// getWithRefusal is get for a schedule or a flush. It adds the refusal outside of the read, which a probe that has to wait
// would otherwise turn into an outage.
func getWithRefusal[T interface{ WithRefusal(*State) T }](ctx context.Context, c *Collector, name string, read func(context.Context) (T, error)) Reading[T] {
	r := get(ctx, c.cache, name, read)
	if r.Err != nil {
		return r
	}

	refusal := c.WriteRefusal(ctx)
	if refusal != nil {
		r.Value = r.Value.WithRefusal(refusal)
	}

	return r
}
