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

// scanListed is the scan of a mapping with Changed. It moves the members of that set to the marks of their keys.
func (f *Finder) scanListed(ctx context.Context, r *route.Route) tableScan {
	began := time.Now()
	s := tableScan{Finder: f, route: r, result: Result{Table: r.Name}}
	s.err = s.markListed(ctx)
	s.finish(began)
	return s
}

func (s *tableScan) markListed(ctx context.Context) error {
	j, r, result := s.Job, s.route, &s.result
	c, err := s.Guard.CheckIntact(ctx, nil)
	if err != nil {
		return err
	}
	pauses := c.Pauses()
	if !slices.ContainsFunc(j.Routes, func(other *route.Route) bool { return other.Changed == r.Changed && pauses[other.Name].Change == "" }) {
		return fmt.Errorf("flush: the members stay in the set %q while its mappings are paused: %s", r.Changed, pauses[r.Name].Reason)
	}
	s.hasMatch = c.HasFit(r.Name, r.Patterns)
	err = j.WalkListed(ctx, r.Changed, func(listed job.Listed) error {
		if result.Ignored == 0 && listed.Unknown != nil {
			result.WhyIgnored = fmt.Sprintf("the member %q of %q is no key or id of a mapping with this set", listed.Unknown[0], r.Changed)
		}
		result.Ignored += len(listed.Unknown)
		if listed.Members == nil {
			return nil
		}
		if err := s.requireMatch(ctx, listed.Keys); err != nil {
			return err
		}
		result.Keys += len(listed.Keys)
		return j.Ledger.MarkListed(ctx, r.Changed, listed.Members, listed.Keys)
	})
	if err != nil && !errors.Is(err, errNoKey) {
		return err
	}
	left, err := j.Ledger.MarkLeftListed(ctx, r.Changed)
	result.Changed, result.NothingFits = result.Keys+left, !s.hasMatch && result.Ignored > 0
	return err
}

var (
	errNoKey    = errors.New("no key fits the mappings of a set")
	errKeyFound = errors.New("one key is enough")
)

// requireMatch returns errNoKey until Redis has had a key of the mappings with the set. A wrong pattern must not empty the
// set, nor make each listed id look like a deleted key.
func (s *tableScan) requireMatch(ctx context.Context, listed []string) error {
	if s.hasMatch {
		return nil
	}
	j, r := s.Job, s.route
	states, err := j.Ledger.KeyStates(ctx, listed)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(states, func(state ledger.KeyState) bool { return state.Exists }) {
		sharers := j.Routes.Filter(func(other *route.Route) bool { return other.Changed == r.Changed }).Readers()
		err := j.WalkKeys(ctx, sharers, func(int, []string, float64) error { return errKeyFound })
		if err == nil {
			s.result.Ignored += len(listed)
			s.result.WhyIgnored = fmt.Sprintf("%q lists %q, but Redis has no key that fits %q", r.Changed, listed[0], r.Mapper.Keys.Text)
			return errNoKey
		}
		if !errors.Is(err, errKeyFound) {
			return err
		}
	}
	s.hasMatch = true
	return j.Ledger.RecordFit(ctx, r.Name, r.Patterns)
}
