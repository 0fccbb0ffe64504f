package scan

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// scanChangedSet scans a mapping whose application lists its changes in a Redis set (Route.ChangedSet). For example,
// after updating user:7, the application adds "7" to the set. The scan removes that member, and marks user:7 as dirty.
func (f *Finder) scanChangedSet(ctx context.Context, r *route.Route) mappingScan {
	began := time.Now()
	s := f.newMappingScan(r)
	s.err = s.consumeChangedSet(ctx)
	s.finish(began)
	return s
}

func (s *mappingScan) consumeChangedSet(ctx context.Context) error {
	// Read the control hash, and stop if it shows that Redis has lost the job's data.
	var noKeysRead []string
	control, err := s.Guard.HaltOnLossOfKeys(ctx, noKeysRead)
	if err != nil {
		return err
	}
	if err := s.requireAcceptedMapping(control); err != nil {
		return err
	}

	// The key pattern is trusted once any scan has found a Redis key that confirms it. See recordFirstMatch.
	s.hasMatch = control.HasMatched(s.route.Name, s.route.Patterns)
	if err := s.consumeMembers(ctx); err != nil {
		return err
	}

	// Between the removal of a member and the marking of its key, the key is staged in a Redis hash. Mark the keys that
	// an interrupted scan has left there.
	recovered, err := s.Job.Ledger.MarkStagedChanges(ctx, s.route.ChangedSet)
	s.result.Changed = s.result.Keys + recovered

	// Report if the set has members, but nothing has ever matched the mapping.
	s.result.NothingFits = !s.hasMatch && s.result.Ignored > 0
	return err
}

// requireAcceptedMapping returns an error if every mapping that uses the set is paused until an operator accepts a
// config change.
func (s *mappingScan) requireAcceptedMapping(control ledger.Control) error {
	pauses := control.Pauses()
	for _, r := range s.routesSharingSet() {
		// Change identifies the config change to accept. It is empty for any other pause, or if there is none.
		pausedByConfigChange := pauses[r.Name].Change != ""
		if !pausedByConfigChange {
			return nil
		}
	}
	return fmt.Errorf("flush: the members stay in the set %q while its mappings are paused: %s",
		s.route.ChangedSet, pauses[s.route.Name].Reason)
}

// consumeMembers goes through the set page by page. It stops early, without an error, if the key pattern looks wrong.
func (s *mappingScan) consumeMembers(ctx context.Context) error {
	err := s.Job.WalkChangedSet(ctx, s.route.ChangedSet, func(page job.ChangedSetPage) error {
		return s.consumePage(ctx, page)
	})
	if errors.Is(err, errNoKey) {
		return nil
	}
	return err
}

// consumePage marks the keys that one page of the set identifies, and removes their members.
func (s *mappingScan) consumePage(ctx context.Context, page job.ChangedSetPage) error {
	s.countUnknown(page.Unknown)
	if len(page.Members) == 0 {
		return nil
	}

	// With a wrong key pattern, the scan would empty the set and make every ID look like a deleted key.
	if !s.hasMatch {
		if err := s.recordFirstMatch(ctx, page.Keys); err != nil {
			return err
		}
	}

	s.result.Keys += len(page.Keys)
	return s.Job.Ledger.MarkFromChangedSet(ctx, s.route.ChangedSet, page.Members, page.Keys)
}

// countUnknown adds members that identify no key to the result, with the scan's first one as an example.
func (s *mappingScan) countUnknown(members []string) {
	if s.result.Ignored == 0 && len(members) > 0 {
		s.result.WhyIgnored = fmt.Sprintf(
			"member %q of set %q is not a Redis key or ID of any mapping that uses the set",
			members[0], s.route.ChangedSet)
	}
	s.result.Ignored += len(members)
}

var (
	errNoKey    = errors.New("no Redis key matches the mappings that use the set")
	errKeyFound = errors.New("one key is enough")
)

// recordFirstMatch looks for a Redis key that confirms the key pattern, and records the match for later scans. If
// there is none, it counts changedKeys as ignored and returns errNoKey.
func (s *mappingScan) recordFirstMatch(ctx context.Context, changedKeys []string) error {
	exists, err := s.anyKeyExists(ctx, changedKeys)
	if err != nil {
		return err
	}
	if !exists {
		s.result.Ignored += len(changedKeys)
		s.result.WhyIgnored = fmt.Sprintf("set %q lists %q, but no Redis key matches %q",
			s.route.ChangedSet, changedKeys[0], s.route.Mapper.Keys.Text)
		return errNoKey
	}

	s.hasMatch = true
	return s.Job.Ledger.RecordMatch(ctx, s.route.Name, s.route.Patterns)
}

// anyKeyExists reports whether any mapping that uses the set has a Redis key. It tries likelyKeys before it searches
// the keyspace.
func (s *mappingScan) anyKeyExists(ctx context.Context, likelyKeys []string) (bool, error) {
	states, err := s.Job.Ledger.KeyStates(ctx, likelyKeys)
	if err != nil {
		return false, err
	}
	for _, state := range states {
		if state.Exists {
			return true, nil
		}
	}

	stopAtFirstKey := func(int, []string, float64) error { return errKeyFound }
	err = s.Job.WalkKeys(ctx, s.routesSharingSet().Readers(), stopAtFirstKey)
	if errors.Is(err, errKeyFound) {
		return true, nil
	}
	return false, err
}

// routesSharingSet returns all mappings that use this mapping's Changed set.
func (s *mappingScan) routesSharingSet() route.Routes {
	return s.Job.Routes.Filter(func(other *route.Route) bool { return other.ChangedSet == s.route.ChangedSet })
}
