package worker

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// adoptMappings gives every mark a new chance if the mappings were edited since the last term: keys may
// belong to another table now, and what could not be written may fit.
func (s *Session) adoptMappings(ctx context.Context, c ledger.Control, mappingsHash string) error {
	before, now := c.Mappings(), ledger.Mappings{Config: mappingsHash, Tables: make(map[string]string), Polls: s.job.Routes.Polls()}
	if before.Config == now.Config {
		return nil
	}
	for _, r := range s.job.Routes {
		now.Tables[r.Name] = r.RowsHash
		if r.Take {
			now.Taken = append(now.Taken, r.Mapper.Keys.Text)
		}
		// The same value gives other rows now if the mapping was edited, or if it is new and shares the keys of another one,
		// the first of its family. A scan would see no change in those keys.
		if was := before.Tables[r.Name]; (was != "" || r != r.Family[0]) && was != now.Tables[r.Name] {
			if err := s.markScanned(ctx, r.Family[0]); err != nil {
				return err
			}
		}
	}
	if err := s.markFixedOwners(ctx); err != nil {
		return err
	}
	edited := before.Config != "" // released versions record nothing, so only a changed table shows an edit
	tables, pauses := slices.Sorted(maps.Keys(before.Tables)), sortedPauses(c)
	for _, p := range pauses {
		tables = append(tables, p.Table)
	}
	// The marks come back before the pauses end, because a pause may be the last record of a removed table's name.
	for _, table := range tables {
		if err := s.job.Ledger.RequeueMarks(ctx, s.job.Keys.Held(table)); err != nil {
			return err
		}
	}
	for _, p := range pauses {
		isEditedOrRemoved := edited || now.Tables[p.Table] == ""
		if p.Table != "" && p.Auto && p.Change == "" && isEditedOrRemoved {
			if err := s.job.Ledger.EndAutoPause(ctx, c, p.Table); err != nil {
				return err
			}
		}
	}
	if err := s.retryMoved(ctx, edited); err != nil {
		return err
	}
	return s.job.Ledger.RecordMappings(ctx, now)
}

// markFixedOwners marks the fixed keys that do not exist, if their entries lose their rows. No scan would find them.
func (s *Session) markFixedOwners(ctx context.Context) error {
	for _, r := range s.job.Routes.Filter(func(r *route.Route) bool { return r.DeletesEntries && r.Mapper.Keys.IsFixed() }).Readers() {
		if _, err := s.job.Ledger.MarkDeleted(ctx, r.Name, []string{r.Mapper.Keys.Key(nil)}); err != nil {
			return err
		}
	}
	return nil
}

// retryMoved marks the parked keys that belong to another table now, or with all, each one that a mapping fits.
func (s *Session) retryMoved(ctx context.Context, all bool) error {
	return s.job.Ledger.EachParked(ctx, func(list []ledger.Parked) error {
		var names []string
		for _, p := range list {
			if r, _ := s.job.Routes.Match(p.Key); r != nil && (all || r.Name != p.Table) && isSafeToRetry(r, &p) {
				names = append(names, ledger.ParkedName(p.Key, p.Entry))
			}
		}
		_, err := s.job.Ledger.RetryParked(ctx, names)
		return err
	})
}

// isSafeToRetry reports whether the worker may retry something without being asked. A taken entry is an old value,
// which must not replace a newer one. So the order must not matter to any mapping of its key. And an entry that has come
// back with a restore may be written already.
func isSafeToRetry(r *route.Route, p *ledger.Parked) bool {
	return p.Kind != ledger.TakenEntry ||
		(p.Reason != ledger.ReasonRestored && !slices.ContainsFunc(r.Family, func(r *route.Route) bool { return !r.IgnoresOrder }))
}

// markScanned marks the keys of a mapping that have a digest.
func (s *Session) markScanned(ctx context.Context, r *route.Route) error {
	return s.job.Ledger.EachDigest(ctx, r.Name, func(keys, _ []string) error {
		_, err := s.job.Ledger.MarkChanged(ctx, slices.DeleteFunc(keys, func(key string) bool {
			owner, _ := s.job.Routes.Match(key)
			return owner != r
		}))
		return err
	})
}
