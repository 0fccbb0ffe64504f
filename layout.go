package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A layout is what a client has learned about the place of its locks. On a Redis Cluster, the keys of a
// request must be in one hash slot; a single server takes any. The first request for several slots
// finds out which it is. A proxy that shards takes any keys too, and only the survey tells it from a single server.
type layout struct {
	state       atomic.Int32
	survey      *script.Survey
	surveyOfAll *script.Survey // also of keys without the prefix
	isSurveying atomic.Bool    // in the background
}

func (l *layout) prepareSurveys(conn Conn, prefix string) {
	l.survey = script.NewSurvey(conn, prefix, script.Samples)
	l.surveyOfAll = l.survey
	if core.HashTag(prefix) != "" { // such keys are on one server, however many there are
		l.surveyOfAll = script.NewSurvey(conn, "", script.Samples)
	}
}

// startSurvey finds out in the background whether all locks are on one server, unless that is known.
func (c *Client) startSurvey() {
	l := &c.layout
	if l.survey.Known() == script.SpreadUnknown && !l.isSurveying.Swap(true) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.start(func() {
			defer l.isSurveying.Store(false)
			if found, _ := l.survey.Find(c.ctx); found == script.SpreadUnknown { // the requests for locks return the errors
				_ = script.Sleep(c.ctx, time.Second, nil)
			}
		})
	}
}

const (
	layoutUnknown int32 = iota
	layoutSingle
	layoutCluster
)

// bySlot reports whether a request should have the keys of one slot only. overdue means that the last
// request for such a key got no usable answer. Unless there is one server, that may be because it went
// to the server of another key.
func (l *layout) bySlot(overdue bool) bool {
	state := l.state.Load()
	return state == layoutCluster || (overdue && (state == layoutUnknown || l.survey.Known() == script.OnSeveralServers))
}

// splits learns from the outcome of a request for these keys. It reports whether the request has to be
// repeated slot by slot.
func (l *layout) splits(keys []string, err error) bool {
	refused := l.isRefusal(err)
	if err != nil && !refused || err == nil && l.state.Load() != layoutUnknown {
		return false
	}
	first := core.Slot(keys[0])
	if !slices.ContainsFunc(keys, func(key string) bool { return core.Slot(key) != first }) {
		return false
	}
	if refused {
		l.state.Store(layoutCluster)
	} else {
		l.state.CompareAndSwap(layoutUnknown, layoutSingle)
	}
	return refused
}

// isRefusal reports whether err may mean that the keys of a request are in several slots: a CROSSSLOT
// error of the server, or a panic of rueidis or valkey-go.
func (l *layout) isRefusal(err error) bool {
	var reply *ReplyError
	if errors.As(err, &reply) {
		return reply.Code == "CROSSSLOT"
	}
	var panicked *script.PanicError
	return errors.As(err, &panicked) && l.state.Load() != layoutSingle
}

// readPage reads the locks with these keys in one request. If that is not possible, it sends one for each slot, or
// one for each lock.
func readPage[T any](ctx context.Context, c *Client, keys []string, read func(keys []string) ([]T, error), held func(*T) bool) (list []T, err error) {
	bySlot := c.layout.bySlot(false)
	if !bySlot {
		list, err = read(keys)
		bySlot = c.layout.splits(keys, err)
	}
	if bySlot {
		slots := make(map[uint16][]string)
		for _, key := range keys {
			slots[core.Slot(key)] = append(slots[core.Slot(key)], key)
		}
		list, err = readGroups(slices.Collect(maps.Values(slots)), read)
	}
	byLock := script.IsSlotMoving(err)
	if !bySlot && len(list) > 1 && slices.ContainsFunc(list[1:], func(lock T) bool { return !held(&lock) }) {
		spread, _ := c.layout.survey.Find(ctx) // a lock that seems free may be on another server
		byLock = spread != script.OnOneServer
	}
	if byLock {
		return readGroups(slices.Collect(slices.Chunk(keys, 1)), read)
	}
	return list, err
}

// readGroups sends one request for each group of keys, side by side.
func readGroups[T any](groups [][]string, read func(keys []string) ([]T, error)) ([]T, error) {
	var requests sync.WaitGroup
	lists, errs := make([][]T, len(groups)), make([]error, len(groups))
	for i, keys := range groups {
		requests.Go(func() { lists[i], errs[i] = read(keys) })
	}
	requests.Wait()
	return slices.Concat(lists...), cmp.Or(errs...)
}
