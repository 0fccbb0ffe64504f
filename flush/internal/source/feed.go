package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// probeInterval is how often a Feed checks that it still hears each primary.
const probeInterval = time.Second

// A Feed hears from each primary which keys change. It changes no setting of a server. A stopped worker can't fill the
// server's memory, because Redis closes a subscription with 32 MiB of unread messages, unless client-output-buffer-limit
// pubsub was lifted.
type Feed struct {
	Redis   *Redis
	Mappers []*rows.Mapper

	// OnKey gets the name of a key that may have changed. It must not block. Several goroutines call it.
	OnKey func(key string)

	// OnLive is called as soon as each primary has proved that it reports changes.
	OnLive func(Coverage)
}

// A Coverage says how the servers report changes.
type Coverage struct {
	Method              string
	MissesExpiredFields bool // of hashes
}

// Run listens until ctx ends, or until it may have missed a change: a connection breaks, a primary fails over, a slot
// moves, or a primary does not report its probe. It always returns the reason.
func (f *Feed) Run(ctx context.Context) error {
	watcher, ok := f.Redis.conn.(lockkeeper.Watcher)
	if !ok {
		return fmt.Errorf("the Conn (%T) is no lockkeeper.Watcher", f.Redis.conn)
	}
	ranges, err := f.Redis.readSlotRanges(ctx)
	if err != nil {
		return err
	}
	probeKeys := f.Redis.probeKeys(ranges)
	var listeners sync.WaitGroup
	defer listeners.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	live := make(chan Coverage, len(probeKeys))
	for _, key := range probeKeys {
		l := &listener{feed: f, watcher: watcher, probeKey: key, live: live}
		listeners.Go(func() { cancel(l.listen(ctx)) })
	}
	var methods []string
	missesExpiredFields := false
	for len(methods) < len(probeKeys) {
		select {
		case one := <-live:
			methods = append(methods, one.Method)
			missesExpiredFields = missesExpiredFields || one.MissesExpiredFields
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	slices.Sort(methods)
	f.OnLive(Coverage{Method: strings.Join(slices.Compact(methods), " and "), MissesExpiredFields: missesExpiredFields})
	for backoff.Sleep(ctx, probeInterval, nil) == nil {
		if now, err := f.Redis.readSlotRanges(ctx); err != nil {
			cancel(err)
		} else if !slices.Equal(now, ranges) {
			cancel(errors.New("slots of the cluster have another primary"))
		}
	}
	return context.Cause(ctx)
}

// readSlotRanges returns the slots of a cluster in their order. It returns none if one server has all keys of the job.
func (r *Redis) readSlotRanges(ctx context.Context) (ranges []script.SlotRange, err error) {
	switch remote, err := r.HasRemoteKeys(ctx); {
	case !remote:
		return nil, err
	case r.hasOneAddress():
		return nil, errors.New("the keys are on several servers behind one address, and the worker can't subscribe on each")
	}
	conn, err := r.clusterConn()
	if err != nil {
		return nil, err
	}
	// In a script, this command crashes Valkey 8.0.0. Any node can answer it, so its second word serves as the key.
	reply, err := r.tryCommand(ctx, conn, "CLUSTER", "SLOTS", nil)
	if err != nil {
		return nil, err
	}
	refusal, isRefused := reply.(error)
	if isRefused {
		return nil, fmt.Errorf("CLUSTER SLOTS fails: %w", refusal)
	}
	ranges = script.ParseSlotRanges(reply)
	if ranges == nil {
		return nil, UnexpectedReply(reply)
	}
	return ranges, nil
}

// neighbourSlots is how many slots in a row count as those of one primary, if the cluster does not name its primaries.
const neighbourSlots = 256

// ReadPrimaries names the primary of each slot.
func (r *Redis) ReadPrimaries(ctx context.Context) []string {
	ranges, _ := r.readSlotRanges(ctx) // a proxy does not tell
	primaries := make([]string, script.Slots)
	for slot := range primaries {
		primaries[slot] = strconv.Itoa(slot / neighbourSlots)
	}
	for _, s := range ranges {
		for slot := max(0, s.First); slot <= min(s.Last, script.Slots-1); slot++ {
			primaries[slot] = cmp.Or(s.Primary, primaries[slot])
		}
	}
	return primaries
}

// probeKeys returns the name of a key on each primary. It draws the slots, because a probe fails in one that moves.
func (r *Redis) probeKeys(ranges []script.SlotRange) []string {
	if ranges == nil {
		return []string{r.job.OwnKey + ":lk-probe"}
	}
	byPrimary := make(map[string]string)
	for _, s := range ranges {
		byPrimary[s.Primary] = r.KeyInSlot(uint16(s.First+rand.Int64N(s.Last-s.First+1)), "lk-probe")
	}
	return slices.Collect(maps.Values(byPrimary))
}
