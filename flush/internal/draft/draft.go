package draft

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// facts holds the inputs of every proposal. No step modifies them.
type facts struct {
	*Request        // the flags: As, Column, Group and so on
	*reading        // the sample: source, entries, parts, fields and so on
	table    *table // the target table, or nil if it does not exist
}

// losesFields reports whether take also removes unmapped fields from Redis. They only stay if the entry is a whole
// hash. If each hash field is its own entry (f.names is set), its value is consumed as a whole.
func (f facts) losesFields() bool {
	return f.As.takes() && (f.source != rows.Hash || f.names.isSet())
}

// queuesEvents reports whether a list or stream is consumed as a queue, whose entries usually become new rows.
func (f facts) queuesEvents() bool { return f.As == Queue && f.isSequence() }

// namedColumns returns the columns that the patterns name for the value.
func (f facts) namedColumns() []tableColumn {
	if f.column != "" { // set if the sample was split into one mapping per column; f.Column is the --column flag
		return f.table.named(f.column)
	}
	return namedByPattern(f.literals(), f.table)
}

// A mapping holds the resolved lines for one reading of the sample.
type mapping struct {
	facts
	key     line[rowKey]
	columns []line[column]

	// These lines are the settings of the same names.
	write, missing, changed, oldest, group, keepKeys, take line[string]

	ignored line[string] // asks whether unmapped data is safe to ignore

	canMapValue   bool     // the value is mapped, or has a candidate column
	refusal       *refusal // a question that another command answers, or why the layout needs custom SQL
	matchedPieces []*piece // the pieces that were mapped by evidence
	notes         []string
}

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

// buildMapping proposes and resolves each line of a mapping.
func buildMapping(ctx context.Context, f facts, changedSets []sample.Key) *mapping {
	m := &mapping{facts: f, notes: slices.Clone(f.notes)}
	var keyRefusal, valueRefusal, sqlRefusal *refusal
	var key rowKey
	if f.table == nil {
		keys, sources := proposeNewTable(f)
		m.key = resolve(keys)
		key = m.key.assumed()
		m.columns = lists.Map(sources, resolve)
	} else {
		m.key = resolve(proposeKey(ctx, f))
		key = m.key.assumed()
		keyRefusal = askForKey(f, m.key)
		if keyRefusal != nil {
			key = rowKey{isUnknown: true} // the columns are still needed to rank this layout
		}
		m.columns = lists.Map(proposeColumns(ctx, f, key), resolve)
		valueRefusal = askForValue(ctx, f, key, assumedColumns(m.columns))
	}
	m.canMapValue = valueRefusal == nil || len(valueRefusal.offers) > 0 // an offer is a suggested command

	stored := compareWithRows(ctx, f, key, assumedColumns(m.columns))
	m.resolveMerges(key, stored)
	if keyRefusal != nil {
		m.refusal = keyRefusal
		return m
	}

	columns := assumedColumns(m.columns)
	m.write = resolve(proposeWrite(ctx, f, key, columns))
	if f.table != nil {
		write := m.write.assumed()
		others := proposeOtherColumns(ctx, f, key, columns, write)
		m.columns = append(m.columns, lists.Map(others, resolve)...)
		columns = assumedColumns(m.columns)
		m.ignored = resolve(askAboutIgnored(f, key, columns, write))
		m.missing = resolve(proposeDeletes(ctx, f, key, columns, write))
		sqlRefusal = checkTableMapping(f, key, columns, write)
	}
	m.take = resolve(proposeTake(ctx, f, key, m.columns))
	m.changed = resolve(proposeChangedSet(f, changedSets))
	m.oldest = resolve(proposeOldest(f, key, columns))
	m.keepKeys = resolve(proposeKeepKeys(f))
	m.group = resolve(proposeGroup(ctx, f))

	// Only the first of these refusals is shown.
	meaningRefusal := askForMeaning(f, columns, stored)
	groupRefusal := askForGroup(f, m.group)
	m.refusal = cmp.Or(valueRefusal, meaningRefusal, sqlRefusal, groupRefusal)
	return m
}

// resolveMerges adds merge rules to the columns. That can turn an enabled line into a question, so it also records
// which pieces had evidence.
func (m *mapping) resolveMerges(key rowKey, stored storedValues) {
	for i, source := range m.columns {
		if source.verdict == active {
			m.columns[i] = resolve(askAboutNulls(m.facts, key, proposeMerge(m.facts, key, source.options[0], stored)))
			m.matchedPieces = append(m.matchedPieces, source.assumed().from)
		} else {
			m.columns[i].options = withMerges(m.facts, key, source.options, stored)
		}
	}
}

// assumedColumns returns the columns of the lines that are enabled or awaiting an answer.
func assumedColumns(lines []line[column]) []column {
	return lists.Map(lists.Filter(lines, line[column].isWritten), line[column].assumed)
}

// allColumns returns the assumed key columns, followed by the others.
func (m *mapping) allColumns() []column {
	return slices.Concat(m.rowKey().columns, assumedColumns(m.columns))
}

// rowKey returns the key that the other lines assume.
func (m *mapping) rowKey() rowKey { return m.key.assumed() }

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

// isReady reports whether the printed mapping has no question to answer.
func (m *mapping) isReady() bool {
	// keepKeys is never a question, and a question about group is a refusal instead of a line in the file.
	verdicts := append(lists.Map(m.columns, func(l line[column]) verdict { return l.verdict }),
		m.key.verdict, m.write.verdict, m.missing.verdict, m.changed.verdict, m.oldest.verdict, m.take.verdict, m.ignored.verdict)
	return !slices.ContainsFunc(verdicts, verdict.isQuestion)
}

// noteLosses adds the warnings that migrate would print to a file that still has questions. A complete file gets them
// from its dry run instead.
func (m *mapping) noteLosses(ctx context.Context) {
	if m.isReady() {
		return
	}
	// An error is unlikely, because the table was just read, and would only omit these warnings.
	losses, _ := m.table.db.Tables.Losses(ctx, m.table.db.Pool, m.table.toDialect(nil, m.allColumns()))
	for _, loss := range losses {
		m.notes = append(m.notes, "WARNING: "+text.Line(loss)+".")
	}
}

// namePartsAfterColumns names the pattern's placeholders after the columns that they fill, as in user:{user_id}.
func (m *mapping) namePartsAfterColumns() {
	columns := m.allColumns()
	// A placeholder shadows a field of the same name. Avoid the names of mapped fields, and of those that the user may
	// still pick to answer a question. Only "id" stays available unless that field is mapped.
	used := lists.Filter(m.fields, func(p *piece) bool {
		mayBeChosen := !m.isReady() && foldName(p.name) != "id"
		return mayBeChosen || usesPiece(columns, p)
	})
	m.nameParts(used, func(p *piece) []string {
		i := slices.IndexFunc(columns, func(c column) bool { return c.from == p })
		if i >= 0 && (columns[i].isKey || slices.Contains(m.matchedPieces, p)) {
			return []string{columns[i].name}
		}
		return nil
	})
}
