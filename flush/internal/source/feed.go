package source

import (
	"cmp"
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
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var primariesScript = loadScript("primaries")

// probeInterval is how often a Feed checks that it still hears each primary.
const probeInterval = time.Second

// A Feed hears from each primary which keys change. It changes no setting of a server.
type Feed struct {
	Redis   *Redis
	Mappers []*rows.Mapper

	// OnKey gets the name of a key that may have changed. It must not block. Several goroutines call it.
	OnKey func(key string)

	// OnLive gets the method, as soon as each primary has proved that it reports changes.
	OnLive func(method string)
}

// Run listens until ctx ends, or until it may have missed a change. It always returns the reason.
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
	live := make(chan string, len(probeKeys))
	for _, key := range probeKeys {
		l := &listener{feed: f, watcher: watcher, probeKey: key, live: live}
		listeners.Go(func() { cancel(l.listen(ctx)) })
	}
	var methods []string
	for len(methods) < len(probeKeys) {
		select {
		case method := <-live:
			methods = append(methods, method)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	slices.Sort(methods)
	f.OnLive(strings.Join(slices.Compact(methods), " and "))
	for script.Sleep(ctx, probeInterval, nil) == nil {
		if now, err := f.Redis.readSlotRanges(ctx); err != nil {
			cancel(err)
		} else if !slices.Equal(now, ranges) {
			cancel(errors.New("slots of the cluster have another primary"))
		}
	}
	return context.Cause(ctx)
}

// A slotRange is a range of slots with its primary.
type slotRange struct {
	first, last int64
	primary     string
}

// readSlotRanges returns the slots of a cluster in their order. It returns none if one server has all keys of the job.
func (r *Redis) readSlotRanges(ctx context.Context) (ranges []slotRange, err error) {
	switch remote, err := r.HasRemoteKeys(ctx); {
	case !remote:
		return nil, err
	case r.hasOneAddress():
		return nil, errors.New("the keys are on several servers behind one address, and the worker can't subscribe on each")
	}
	reply, err := r.Eval(ctx, primariesScript, []string{r.job.OwnKey})
	if refusal, ok := reply.(string); ok {
		return nil, fmt.Errorf("CLUSTER SLOTS fails: %s", refusal)
	}
	list, _ := reply.([]any)
	for _, item := range list {
		if v, _ := item.([]any); len(v) == 3 {
			ranges = append(ranges, slotRange{script.Number(v[0]), script.Number(v[1]), fmt.Sprint(v[2])})
		}
	}
	if err == nil && (len(ranges) == 0 || len(ranges) != len(list)) {
		return nil, UnexpectedReply(reply)
	}
	slices.SortFunc(ranges, func(a, b slotRange) int { return cmp.Compare(a.first, b.first) })
	return ranges, err
}

// probeKeys returns the name of a key on each primary. It draws the slots, because a probe fails in one that moves.
func (r *Redis) probeKeys(ranges []slotRange) []string {
	if ranges == nil {
		return []string{r.job.OwnKey + ":lk-probe"}
	}
	byPrimary := make(map[string]string)
	for _, s := range ranges {
		byPrimary[s.primary] = r.KeyInSlot(uint16(s.first+rand.Int64N(s.last-s.first+1)), "lk-probe")
	}
	return slices.Collect(maps.Values(byPrimary))
}
