package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// scanListed scans a mapping whose application lists its changes in a Redis set (Route.ChangedSet). It removes the members
// from that set, and marks their keys as dirty.
func (f *Finder) scanListed(ctx context.Context, r *route.Route) mappingScan {
	began := time.Now()
	s := f.newMappingScan(r)
	s.err = s.markListed(ctx)
	s.finish(began)
	return s
}

func (s *mappingScan) markListed(ctx context.Context) error {
	j := s.Job
	r := s.route
	result := &s.result
	c, err := s.Guard.CheckIntact(ctx, nil)
	if err != nil {
		return err
	}
	// Change is set only if a mapping is paused until an operator accepts a config change.
	pauses := c.Pauses()
	paused := func(other *route.Route) bool { return pauses[other.Name].Change != "" }
	if lists.Every(s.routesSharingSet(), paused) {
		return fmt.Errorf("flush: the members stay in the set %q while its mappings are paused: %s", r.ChangedSet, pauses[r.Name].Reason)
	}
	s.hasMatch = c.HasMatched(r.Name, r.Patterns)
	err = j.WalkListed(ctx, r.ChangedSet, func(listed job.Listed) error {
		return s.markListedPage(ctx, listed)
	})
	if err != nil && !errors.Is(err, errNoKey) { // requireMatch has already reported errNoKey in the result
		return err
	}
	// An interrupted scan may have removed members from the set without marking their keys.
	recovered, err := j.Ledger.MarkStagedChanges(ctx, r.ChangedSet)
	result.Changed = result.Keys + recovered
	result.NothingFits = !s.hasMatch && result.Ignored > 0
	return err
}

// markListedPage marks the keys for one page of the Changed set, and counts the members that resolve to no key.
func (s *mappingScan) markListedPage(ctx context.Context, listed job.Listed) error {
	r := s.route
	result := &s.result
	if result.Ignored == 0 && listed.Unknown != nil {
		result.WhyIgnored = fmt.Sprintf("member %q of set %q is not a Redis key or ID of any mapping that uses the set", listed.Unknown[0], r.ChangedSet)
	}
	result.Ignored += len(listed.Unknown)
	if listed.Members == nil { // no member of this page identifies a key
		return nil
	}
	if err := s.requireMatch(ctx, listed.Keys); err != nil {
		return err
	}
	result.Keys += len(listed.Keys)
	return s.Job.Ledger.MarkListed(ctx, r.ChangedSet, listed.Members, listed.Keys)
}

var (
	errNoKey    = errors.New("no Redis key matches the mappings that use the set")
	errKeyFound = errors.New("one key is enough")
)

// requireMatch returns errNoKey until some Redis key has matched a mapping that uses the set. Otherwise, a wrong
// pattern would empty the set and make every listed ID look like a deleted key.
func (s *mappingScan) requireMatch(ctx context.Context, listed []string) error {
	if s.hasMatch {
		return nil
	}
	j := s.Job
	r := s.route
	states, err := j.Ledger.KeyStates(ctx, listed)
	if err != nil {
		return err
	}
	exists := slices.ContainsFunc(states, func(state ledger.KeyState) bool { return state.Exists })
	if !exists {
		exists, err = s.anyKeyMatches(ctx)
		if err != nil {
			return err
		}
	}
	if !exists {
		s.result.Ignored += len(listed)
		s.result.WhyIgnored = fmt.Sprintf("set %q lists %q, but no Redis key matches %q", r.ChangedSet, listed[0], r.Mapper.Keys.Text)
		return errNoKey
	}
	s.hasMatch = true
	return j.Ledger.RecordMatch(ctx, r.Name, r.Patterns)
}

// anyKeyMatches searches the keyspace for a key of any mapping that shares the Changed set.
func (s *mappingScan) anyKeyMatches(ctx context.Context) (bool, error) {
	stopAtFirstKey := func(int, []string, float64) error { return errKeyFound }
	err := s.Job.WalkKeys(ctx, s.routesSharingSet().Readers(), stopAtFirstKey)
	if errors.Is(err, errKeyFound) {
		return true, nil
	}
	return false, err
}

// routesSharingSet returns all mappings that use this mapping's Changed set.
func (s *mappingScan) routesSharingSet() route.Routes {
	return s.Job.Routes.Filter(func(other *route.Route) bool { return other.ChangedSet == s.route.ChangedSet })
}
