package source

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// probeInterval is how often a Feed checks that its subscriptions still deliver messages, and that no hash slot has
// moved. To probe a subscription, its listener writes a probe key and waits for the notification.
// Switching notifications off and on again between two probes goes unnoticed.
const probeInterval = time.Second

// A Feed subscribes to key changes on every primary, without changing server settings. A stalled worker costs the server
// memory until client-output-buffer-limit closes its subscription, by default at 32 MiB of unread messages.
type Feed struct {
	Redis   *Redis
	Mappers []*rows.Mapper

	Optional *Optional // if not nil, it replaces Mappers

	// OnKey gets the name of a key that may have changed. It must not block. Several goroutines call it.
	OnKey func(key string)

	// OnLive is called as soon as each primary has proved that it reports changes.
	OnLive func(Coverage)

	// OnProgress, if not nil, is then called periodically. OnKey has received every change from OnLive until upTo.
	OnProgress func(upTo time.Time)
}

// A Coverage says how the servers report changes.
type Coverage struct {
	Method              string // Notifications, Tracking, or both joined by "and"
	MissesExpiredFields bool   // a server doesn't report the expiration of hash fields
}

// Run listens until ctx ends, or until it may have missed a change: a connection breaks, a primary fails over, a slot
// moves, or a primary does not report its probe. It always returns the reason.
func (f *Feed) Run(ctx context.Context) error {
	watcher, ok := f.Redis.conn.(lockkeeper.Watcher)
	if !ok {
		return fmt.Errorf("the Conn (%T) does not implement lockkeeper.Watcher", f.Redis.conn)
	}
	ranges, err := f.Redis.readSlotRanges(ctx)
	if err != nil {
		return err
	}
	probeKeys, err := f.chooseProbeKeys(ctx, ranges)
	if err != nil {
		return err
	}

	// The first failure cancels ctx, which stops all listeners, and is kept as the context's cause.
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var listeners []*listener
	live := make(chan Coverage, len(probeKeys))
	for _, key := range probeKeys {
		l := &listener{feed: f, watcher: watcher, probeKey: key, live: live}
		listeners = append(listeners, l)
		running.Go(func() {
			err := l.listen(ctx)
			cancel(err)
		})
	}

	coverage, err := awaitCoverage(ctx, live, len(probeKeys))
	if err != nil {
		return err
	}
	f.OnLive(coverage)

	err = f.watchServers(ctx, ranges, listeners)
	cancel(err)
	return context.Cause(ctx)
}

// awaitCoverage waits until every listener has passed its first probe, and returns their combined coverage.
func awaitCoverage(ctx context.Context, live <-chan Coverage, listenerCount int) (Coverage, error) {
	var methods []string
	missesExpiredFields := false
	for range listenerCount {
		select {
		case coverage := <-live:
			methods = append(methods, coverage.Method)
			if coverage.MissesExpiredFields {
				missesExpiredFields = true
			}
		case <-ctx.Done():
			return Coverage{}, context.Cause(ctx)
		}
	}

	return Coverage{
		Method:              strings.Join(lists.Distinct(methods), " and "),
		MissesExpiredFields: missesExpiredFields,
	}, nil
}

// watchServers polls the cluster layout until it differs from initial, a request fails or ctx is canceled. An optional
// feed also ends when a primary runs short of memory.
func (f *Feed) watchServers(ctx context.Context, initial []script.SlotRange, listeners []*listener) error {
	probeKeys := lists.Map(listeners, func(l *listener) string { return l.probeKey })
	roomCheckedAt := time.Now()
	for {
		if err := backoff.Sleep(ctx, probeInterval, nil); err != nil {
			return err
		}
		probeTimes := lists.Map(listeners, func(l *listener) time.Time { return *l.probedAt.Load() })
		current, err := f.Redis.readSlotRanges(ctx)
		if err != nil {
			return err
		}
		if !slices.Equal(current, initial) {
			return errors.New("hash slots have moved to a different primary")
		}

		if f.Optional != nil && time.Since(roomCheckedAt) >= roomInterval {
			if err := checkRoom(ctx, f.Redis, probeKeys); err != nil {
				return err
			}
			roomCheckedAt = time.Now()
		}

		// A server sends its messages in order, so a probe's follow those of all earlier changes.
		if f.OnProgress != nil && len(probeTimes) > 0 {
			f.OnProgress(slices.MinFunc(probeTimes, time.Time.Compare))
		}
	}
}

// chooseProbeKeys returns the feed's probe keys, or the reason why an optional feed doesn't subscribe.
func (f *Feed) chooseProbeKeys(ctx context.Context, ranges []script.SlotRange) ([]string, error) {
	if f.Optional == nil {
		return f.Redis.probeKeys(ranges, "lk-probe"), nil
	}
	// A tracking probe ends at any message about its key, so two feeds must not share one.
	keys := f.Redis.probeKeys(ranges, "idle:lk-probe")
	return keys, f.Optional.check(ctx, f.Redis, keys)
}

// probeKeys returns one key name per primary. A probe fails in a migrating slot, so slots are chosen at random, and the
// next Run is unlikely to pick the same one.
func (r *Redis) probeKeys(ranges []script.SlotRange, suffix string) []string {
	if ranges == nil { // all of the job's keys are on one server
		return []string{r.job.OwnKey + ":" + suffix}
	}

	byPrimary := make(map[string]string)
	for _, slots := range ranges {
		byPrimary[slots.Primary] = r.KeyInSlot(randomSlot(slots), suffix)
	}
	return slices.Collect(maps.Values(byPrimary))
}

func randomSlot(slots script.SlotRange) uint16 {
	count := slots.Last - slots.First + 1
	return uint16(slots.First + rand.Int64N(count))
}
