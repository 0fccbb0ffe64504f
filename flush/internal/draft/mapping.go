package draft

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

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
