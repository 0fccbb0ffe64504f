package scan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// errPatternUnconfirmed stops the walk of a Changed set while no Redis key matches the key pattern. With a wrong
// pattern, the scan would empty the set and make every ID look like a deleted key.
var errPatternUnconfirmed = errors.New("no Redis key matches the mappings that use the set")

// scanChangedSet scans a mapping whose application lists its changes in a Redis set (Route.ChangedSet). For example,
// after updating user:7, the application adds "7" to the set. The scan removes that member, and marks user:7 as dirty.
func (f *Finder) scanChangedSet(ctx context.Context, r *route.Route) mappingScan {
	began := time.Now()
	s := f.newMappingScan(r)
	s.result.ChangedSet = r.ChangedSet
	s.err = s.consumeChangedSet(ctx)
	s.finish(began)
	return s
}

func (s *mappingScan) consumeChangedSet(ctx context.Context) error {
	control, waited, err := s.readControlOrHalt(ctx)
	if err != nil {
		return err
	}
	s.waited = waited
	if err := s.requireAcceptedMapping(control); err != nil {
		return err
	}

	// The key pattern is trusted once any scan has found a Redis key that confirms it.
	s.hasMatch = control.HasAnyMatched(s.route.Patterns)
	s.unlisted = s.routesSharingSet().Readers().Filter(func(r *route.Route) bool {
		return r.DependsOnChangedSet() && !control.WasListed(r.ChangedSet, r.Mapper.Keys.Text)
	})
	if err := s.consumeMembers(ctx); err != nil {
		return err
	}
	if s.result.Keys > 0 {
		for _, r := range s.unlisted {
			_ = s.Job.Ledger.RecordOmitted(ctx, control, r.ChangedSet, r.Mapper.Keys.Text) // only used for advice
		}
	}

	// Between the removal of a member and the marking of its key, the key is staged in a Redis hash. Mark the keys that
	// an interrupted scan has left there.
	recovered, err := s.Job.Ledger.MarkStagedChanges(ctx, s.route.ChangedSet)
	s.result.Changed = s.result.Keys + recovered

	// Report if the set has members, but nothing has ever matched the mapping.
	s.result.NothingFits = !s.hasMatch && s.result.Ignored > 0
	return err
}

// readControlOrHalt returns the control hash. If Redis has lost the job's own state, it halts the job and fails.
//
// On a new cluster, it waits for the creation of the canary keys, which can take seconds. Later scans don't repeat
// that work, so waited must not lengthen the cooldown.
func (f *Finder) readControlOrHalt(ctx context.Context) (control ledger.Control, waited time.Duration, err error) {
	began := time.Now()
	// Given no application keys, the guard checks only the job's own.
	control, err = f.Guard.HaltOnLossOfKeys(ctx, nil)
	return control, time.Since(began), err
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
	if errors.Is(err, errPatternUnconfirmed) {
		// The scan still succeeds. Operators learn of the problem from result.NothingFits and result.WhyIgnored.
		return nil
	}
	return err
}

// consumePage marks the keys that one page of the set identifies, and removes their members.
func (s *mappingScan) consumePage(ctx context.Context, page job.ChangedSetPage) error {
	s.ignoreUnknown(page.Unknown)
	if len(page.Members) == 0 {
		return nil
	}

	if !s.hasMatch {
		confirmed, err := s.searchForAnyKey(ctx, page.Keys)
		if err != nil {
			return err
		}
		if !confirmed {
			s.ignoreUnconfirmed(page.Keys)
			return errPatternUnconfirmed
		}

		s.hasMatch = true
		if err := s.Job.Ledger.RecordMatch(ctx, s.route.Name, s.route.Patterns); err != nil {
			return err
		}
	}

	s.recordListed(ctx, page.Keys)
	s.result.Keys += len(page.Keys)
	return s.Job.Ledger.MarkFromChangedSet(ctx, s.route.ChangedSet, page.Members, page.Keys)
}

// recordListed records the mappings whose first key is among the listed ones. A shared set can work for one mapping and
// not for another: the member user:7 marks only that key, whereas 7 also marks user:7:bio.
func (s *mappingScan) recordListed(ctx context.Context, keys []string) {
	s.unlisted = slices.DeleteFunc(s.unlisted, func(r *route.Route) bool {
		if !s.Job.Routes.Reads(r, keys) {
			return false
		}
		_ = s.Job.Ledger.RecordListed(ctx, r.ChangedSet, r.Mapper.Keys.Text) // if this fails, a later scan tries again
		return true
	})
}

// ignoreUnknown adds members that identify no key to the result, with the scan's first one as an example.
func (s *mappingScan) ignoreUnknown(members []string) {
	if s.result.Ignored == 0 && len(members) > 0 {
		s.result.WhyIgnored = fmt.Sprintf(
			"member %q of set %q is not a Redis key or ID of any mapping that uses the set",
			s.route.HideTokens(members[0]), s.route.ChangedSet)
	}
	s.result.Ignored += len(members)
}

// ignoreUnconfirmed adds Redis keys to the result as ignored, because nothing confirms their pattern.
func (s *mappingScan) ignoreUnconfirmed(keys []string) {
	s.result.Ignored += len(keys)
	s.result.WhyIgnored = fmt.Sprintf("set %q lists %q, but no Redis key matches %q",
		s.route.ChangedSet, s.route.HideTokens(keys[0]), s.route.Mapper.Keys.Text)
}

// searchForAnyKey reports whether any mapping that uses the set has a Redis key. It tries likelyKeys before it walks
// the keyspace.
func (s *mappingScan) searchForAnyKey(ctx context.Context, likelyKeys []string) (bool, error) {
	states, err := s.Job.Ledger.KeyStates(ctx, likelyKeys)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(states, func(state ledger.KeyState) bool { return state.Exists }) {
		return true, nil
	}

	return s.walkToFirstKey(ctx)
}

// walkToFirstKey walks the keyspace until it finds a Redis key of a mapping that uses the set.
func (s *mappingScan) walkToFirstKey(ctx context.Context) (found bool, err error) {
	// A visitor can only end a walk by returning an error.
	errStopWalk := errors.New("one key is enough")
	stop := func(routeIndex int, keys []string, progress float64) error { return errStopWalk }

	err = s.Job.WalkKeys(ctx, s.routesSharingSet().Readers(), stop)
	if errors.Is(err, errStopWalk) {
		return true, nil
	}
	return false, err
}

// routesSharingSet returns all mappings that use this mapping's Changed set.
func (s *mappingScan) routesSharingSet() route.Routes {
	return s.Job.Routes.Filter(func(other *route.Route) bool { return other.ChangedSet == s.route.ChangedSet })
}
