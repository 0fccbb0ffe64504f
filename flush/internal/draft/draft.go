package draft

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Propose returns the "mappings" section of a config file. db may be nil. If the user must answer a question, it
// returns an error, along with the mappings if the answer goes into the file.
func Propose(ctx context.Context, r *Request, s *sample.Sample, db *Database) (string, error) {
	if len(s.Keys) == 0 {
		return "", explainEmptySample(r, s)
	}
	mappings, err := buildMappings(ctx, r, s, db)
	if err != nil {
		return "", err
	}
	if first := mappings[0]; first.table == nil {
		if likely := guessTable(ctx, r.Keys+" "+r.Table, s.Keys, db); likely != nil {
			other := r.Options
			other.Table = likely.name
			first.notes = append(first.notes, fmt.Sprintf("WARNING: This file creates a new table. To use the existing table %s instead, run:\n%s", quote(likely.name), other.commandLine()))
		}
	}
	p := &yamlWriter{}
	p.writeLine("mappings:", "")
	for _, m := range mappings {
		if m.refusal != nil {
			return "", m.refusal
		}
		printMapping(p, m)
	}
	if p.questions != nil {
		return p.String(), refuse("%s", strings.Join(slices.Compact(p.questions), "\n"))
	}
	return p.String(), nil
}

// buildMappings returns one mapping, or one per column if the names in Redis refer to several columns.
func buildMappings(ctx context.Context, r *Request, s *sample.Sample, db *Database) (mappings []*mapping, err error) {
	t, err := db.readTable(ctx, r.TableName)
	if err != nil {
		return nil, err
	}
	if t != nil && r.Table == "" { // without --table, r.TableName is only a default
		return nil, refuse("table %s already exists: confirm it with --table, or pass another name to create a new table", quote(r.TableName)).
			suggest(r.Options, "you want to write to the existing table", func(o *Options) { o.Table = r.TableName })
	}
	all, err := selectKeys(r, s, t)
	if err != nil {
		return nil, err
	}
	if all.isSequence() && r.As == unspecified && t != nil {
		return nil, askForSequenceMeaning(ctx, r, s, db, all)
	}
	for _, share := range splitByColumns(all, r, t) {
		m, err := chooseLayout(ctx, r, share, t, s.ChangedSets)
		if err != nil {
			return nil, err
		}
		mappings = append(mappings, m)
	}
	return mappings, nil
}

// askForSequenceMeaning offers each --as that could work for a list or stream.
func askForSequenceMeaning(ctx context.Context, r *Request, s *sample.Sample, db *Database, keys selection) *refusal {
	possible := []Meaning{Queue}
	for _, as := range []Meaning{Increments, Copy} {
		trial := *r
		trial.As = as
		mappings, err := buildMappings(ctx, &trial, s, db)
		if err != nil {
			continue
		}
		if len(mappings[0].key.options) > 0 && mappings[0].canMapValue {
			possible = append(possible, as)
		}
	}
	return refuse("%s is a %s, so --as is required", quote(keys.chosen[0].Name), keys.source).suggestMeanings(r.Options, possible...)
}

// chooseLayout builds a mapping for every possible layout, and returns the one that suits the table best.
// changedSets are the Redis sets in which the application may list the IDs that it has changed.
func chooseLayout(ctx context.Context, r *Request, s selection, t *table, changedSets []sample.Key) (*mapping, error) {
	var candidates []*mapping
	var failures []error
	for _, l := range listLayouts(s, r, t) {
		read, err := applyLayout(s, l, r, t)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		candidates = append(candidates, buildMapping(ctx, facts{r, read, t}, changedSets))
	}
	if len(candidates) == 0 {
		return nil, failures[0]
	}
	best := lists.Best(candidates, (*mapping).rankLayout)[0]
	if t == nil {
		return best, nil
	}
	if name := best.findOnlyColumn(ctx); name != "" {
		answered := *r
		answered.Column = name
		best = buildMapping(ctx, facts{&answered, best.reading, t}, changedSets)
	}
	if best.refusal == nil { // a refused mapping is never printed
		best.namePartsAfterColumns()
		best.noteLosses(ctx)
	}
	return best, nil
}

// rankLayout ranks how well the reading suits the table: first by having a key and a value, then by how much is mapped.
func (m *mapping) rankLayout() []int {
	key := m.key.assumed()
	hasKey := len(m.key.options) > 0
	appendsNames := key.appends() && m.names.isSet() // each field or member would be inserted without a key
	placed := lists.Filter(slices.Concat(m.parts, m.fields), func(p *piece) bool {
		return slices.Contains(m.matchedPieces, p) || usesPiece(key.columns, p)
	})
	// The last tiebreaker favors a layout that splits values into pieces, if columns are proposed for them.
	var guessed []column
	if m.values.isSet() || m.isJSON {
		guessed = lists.Filter(assumedColumns(m.columns), func(c column) bool { return c.isFromRedis() && c.merge != value.First })
	}
	return []int{
		oneIf(hasKey && m.canMapValue),
		oneIf(hasKey && !appendsNames),
		oneIf(key.found > 0), // the key matches stored rows
		oneIf(len(m.matchedPieces) > 0),
		len(placed),
		oneIf(!key.truncatesID()),
		len(guessed),
	}
}

// findOnlyColumn answers the question for --column, if just one column suits the value and no stored value is at risk.
// Otherwise it returns "".
func (m *mapping) findOnlyColumn(ctx context.Context) string {
	if m.refusal == nil || len(m.refusal.offers) != 1 || m.mapsWholeValue() || !m.hasOneValue() {
		return ""
	}
	if !m.rowKey().appends() && !m.table.isEmpty(ctx) {
		return ""
	}
	for _, c := range m.table.named(m.refusal.offers[0].Column) {
		if m.soleValue().suits(c) && isOnlyValue(m.facts, m.rowKey(), c) {
			return c.Name
		}
	}
	return ""
}
