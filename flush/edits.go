package flush

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// adoptMappings gives every mark a new chance if the mappings were edited since the last term: keys may
// belong to another table now, and what could not be written may fit. c was read before the term began.
func (e *Engine) adoptMappings(ctx context.Context, c ledger.Control) error {
	before, now := c.Mappings(), ledger.Mappings{Config: e.configHash(), Tables: make(map[string]string)}
	if before.Config == now.Config {
		return nil
	}
	for _, r := range e.routes {
		now.Tables[r.Table] = hashOf(Mapping{Keys: r.Keys, Source: r.source(), Key: r.Key, Columns: r.Columns})
		if was := before.Tables[r.Table]; was != "" && was != now.Tables[r.Table] { // the same value gives other rows now
			if err := e.markFieldsOf(ctx, e.keys.Digests(r.Table), func(key string) bool { owner, _ := e.route(key); return owner == r }); err != nil {
				return err
			}
		}
	}
	edited := before.Config != "" // released versions record nothing, so only a changed table shows an edit
	tables := slices.Sorted(maps.Keys(before.Tables))
	for _, p := range pausesOf(c) {
		tables = append(tables, p.Table)
		if p.Table != "" && p.Auto && (edited || now.Tables[p.Table] == "") {
			if err := e.ledger.SetControl(ctx, pauseField(p.Table), ""); err != nil {
				return err
			}
		}
	}
	for _, table := range tables {
		if err := e.unhold(ctx, e.keys.Held(table)); err != nil {
			return err
		}
	}
	err := e.eachFields(ctx, e.keys.Parked, func(names, values []string) error {
		var retry []Parked
		for i := range names {
			p := parseParked(names[i], values[i])
			if r, _ := e.route(p.Key); r != nil && (edited || r.Table != p.Table) {
				retry = append(retry, p)
			}
		}
		_, err := e.RetryParked(ctx, retry...)
		return err
	})
	if err != nil {
		return err
	}
	return e.ledger.RecordMappings(ctx, now)
}

// recoverMarks brings back the marks that have a version, and are in none of the sets that this engine
// reads. A released version leaves such marks if a table is removed from its mappings.
func (e *Engine) recoverMarks(ctx context.Context) error {
	e.cfg.Logger.Info("bringing back marks that were put aside for a table that no mapping has", "job", e.cfg.Job)
	w := &walker{engine: e}
	if err := w.eachKey(ctx, script.EscapeGlob(e.keys.Held(""))+"*", func(set string) error { return e.unhold(ctx, set) }); err != nil {
		return err
	}
	if p, err := e.page(ctx, 0); err != nil || p.stranded <= 0 {
		return err
	}
	return e.markFieldsOf(ctx, e.keys.Versions, func(string) bool { return true }) // their set was deleted or evicted
}

// markFieldsOf marks the wanted keys among the fields of a hash.
func (e *Engine) markFieldsOf(ctx context.Context, hash string, wanted func(key string) bool) error {
	return e.eachFields(ctx, hash, func(keys, _ []string) error {
		_, err := e.touchAll(ctx, "", slices.DeleteFunc(keys, func(key string) bool { return !wanted(key) }), opUpdate)
		return err
	})
}
