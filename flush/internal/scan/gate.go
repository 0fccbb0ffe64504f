package scan

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A gate keeps an idle worker from rereading a large key, or many keys, every interval. It watches the mappings whose
// polls are costly and find nothing, and skips those polls until Redis reports a change.
//
// Unlike the follower, it never marks a key, starts a scan or answers a request. Whenever it is in doubt, the polls
// simply run. No setting has asked for it, so it logs only at the debug level.
type gate struct {
	runner     *Runner
	reconsider chan struct{} // signals that other mappings are to be watched

	mu    sync.Mutex // guards the values of polls; its keys never change
	polls map[*route.Route]*gatedPoll
}

func newGate(runner *Runner) *gate {
	g := &gate{runner: runner, reconsider: make(chan struct{}, 1), polls: make(map[*route.Route]*gatedPoll)}
	for _, r := range runner.Job.Routes.Scanned().Filter(canSkipPolls) {
		g.polls[r] = &gatedPoll{}
	}
	return g
}

// canSkipPolls reports whether a mapping has polls, and tracking can tell when they would find nothing.
func canSkipPolls(r *route.Route) bool {
	hasPrefix := r.Mapper.Keys.Literals[0] != "" // an empty prefix would track every key on the server
	return r.IsPolled && !r.Follow && !r.HasChangedSet() && hasPrefix
}

// needsExpiredFields reports whether a mapping deletes the row of an expired hash field.
func needsExpiredFields(r *route.Route) bool {
	return r.Mapper.KeyType() == rows.Hash && r.FamilyDeletesEntries()
}

// update changes a mapping's record, if it has one, and has the subscription replaced if necessary.
func (g *gate) update(r *route.Route, change func(*gatedPoll)) {
	p := g.polls[r]
	if p == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	wasWatched := p.isWatched
	change(p)
	if p.isWatched != wasWatched {
		job.Signal(g.reconsider)
	}
}

// isRedundant reports whether a mapping's next poll may be skipped.
func (g *gate) isRedundant(r *route.Route) bool {
	p := g.polls[r]
	if p == nil {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()

	// Only a scan starts the full round after a partial one. Without Take, a polled mapping has a fixed key.
	if p.last.acceptedPartial && !g.runner.Rechecks.AcceptsPartial(r.Mapper.Keys.Key(nil)) {
		return false
	}
	return p.isRedundant(time.Now())
}

// listen keeps one subscription for all watched mappings, until ctx is canceled.
func (g *gate) listen(ctx context.Context) {
	for ctx.Err() == nil {
		subscription, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		if watched, worth := g.findWatched(); len(watched) > 0 {
			running.Go(func() { g.track(subscription, watched, worth) })
		}

		select {
		case <-g.reconsider:
		case <-ctx.Done():
		}
		cancel()
		running.Wait()
	}
}

// findWatched returns the key prefixes of each watched mapping, and the total worth of their polls.
func (g *gate) findWatched() (watched map[*route.Route][]string, worth int) {
	g.mu.Lock()
	defer g.mu.Unlock()

	watched = make(map[*route.Route][]string)
	for r, p := range g.polls {
		if p.isWatched {
			// Workers and commands change a digest to make the next scan revisit its key.
			watched[r] = []string{r.Mapper.Keys.Literals[0], g.runner.Job.Keys.Digests(r.Name)}
			worth += p.last.worth
		}
	}
	return watched, worth
}

// track runs one subscription. If that fails, the mappings back off.
func (g *gate) track(ctx context.Context, watched map[*route.Route][]string, worth int) {
	updateAll := func(change func(*gatedPoll)) {
		for r := range watched {
			g.update(r, change)
		}
	}
	hashes := route.Routes(slices.Collect(maps.Keys(watched))).Filter(needsExpiredFields)
	feed := source.Feed{
		Redis: g.runner.Job.Redis,
		Optional: &source.Optional{
			Prefixes:           slices.Concat(slices.Collect(maps.Values(watched))...),
			MaxPrimaries:       worth,
			NeedsExpiredFields: len(hashes) > 0,
		},
		OnKey: func(key string) { g.recordMessage(watched, key) },
		OnLive: func(source.Coverage) {
			updateAll(func(p *gatedPoll) { p.changedAt = time.Now() })
		},
		OnProgress: func(upTo time.Time) {
			updateAll(func(p *gatedPoll) { p.heardUpTo = upTo })
			g.triggerExpiry(ctx, watched)
		},
	}

	err := feed.Run(ctx)
	updateAll(func(p *gatedPoll) { p.heardUpTo = time.Time{} })
	if ctx.Err() != nil {
		return
	}

	g.runner.Job.Log.Debug("idle polls can't be skipped", "error", err)
	if errors.Is(err, source.ErrLateExpiredFields) {
		for _, r := range hashes {
			g.update(r, (*gatedPoll).exclude) // the other mappings get a new subscription
		}
		return
	}
	updateAll((*gatedPoll).backOff)
}

// triggerExpiry accesses the watched keys whose expiry would change rows. Among many keys with a TTL, Redis can take
// minutes to remove and report an expired one that nobody accesses.
func (g *gate) triggerExpiry(ctx context.Context, watched map[*route.Route][]string) {
	var keys []string
	for r := range watched {
		if !r.Take && (r.DeletableShare() > 0 || r.ZeroesMissing) {
			keys = append(keys, r.Mapper.Keys.Key(nil)) // without Take, a polled mapping has a fixed key
		}
	}
	if len(keys) > 0 {
		_, _ = g.runner.Job.Ledger.KeysExist(ctx, keys) // after a failure, the next call or the repair poll does it
	}
}

// recordMessage handles a reported key. A mapping's prefix can also cover unrelated keys.
func (g *gate) recordMessage(watched map[*route.Route][]string, key string) {
	owner, _ := g.runner.Job.Routes.Match(key)
	isPrefix := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	for r, prefixes := range watched {
		if !slices.ContainsFunc(prefixes, isPrefix) {
			continue
		}
		isChange := r == owner || key == g.runner.Job.Keys.Digests(r.Name)
		g.update(r, func(p *gatedPoll) {
			if isChange {
				p.changedAt = time.Now()
			}
			p.countMessage()
		})
	}
}
