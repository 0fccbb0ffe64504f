package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A mapping holds the resolved lines for one reading of the sample.
//
// A line's verdict says whether it is enabled (active), a question for the user, or neither. Later lines can't wait
// for the user's answer, so they build on a line's assumed value: the winning option, or a question's first one.
type mapping struct {
	facts // the command's flags, the sample, and the table, which is nil if it doesn't exist yet

	key     line[rowKey]
	columns []line[column]

	// These lines are the settings of the same names.
	write, missing, changed, oldest, group, keepKeys, take line[string]

	ignored line[string] // asks whether unmapped data is safe to ignore

	canMapValue   bool     // the value is mapped, or has a candidate column
	refusal       *refusal // asks the user to rerun init with a flag such as --as, or to use custom SQL
	matchedPieces []*piece // the pieces that were mapped by evidence
	notes         []string
}

// buildMapping proposes and resolves each line of a mapping. changedSets are the Redis sets in which the application
// may be recording changed IDs, such as dirty_users.
func buildMapping(ctx context.Context, f facts, changedSets []sample.Key) *mapping {
	m := &mapping{facts: f, notes: slices.Clone(f.notes)}
	if f.table == nil {
		m.resolveForNewTable(ctx, changedSets)
	} else {
		m.resolveForExistingTable(ctx, changedSets)
	}
	return m
}

func (m *mapping) resolveForNewTable(ctx context.Context, changedSets []sample.Key) {
	f := m.facts
	keyChoice, columnChoices := proposeNewTable(f)
	m.key = resolve(keyChoice)
	m.columns = lists.Map(columnChoices, resolve)
	m.canMapValue = true

	key := m.rowKey()
	stored := compareWithRows(ctx, f, key, assumedColumns(m.columns))
	m.resolveMerges(key, stored)

	columns := assumedColumns(m.columns)
	m.write = resolve(proposeWrite(ctx, f, key, columns))
	m.resolveRedisSettings(ctx, changedSets)

	m.keepFirstRefusal(askForMeaning(f, columns, stored))
	m.keepFirstRefusal(askForGroup(f, m.group))
}

func (m *mapping) resolveForExistingTable(ctx context.Context, changedSets []sample.Key) {
	f := m.facts
	m.key = resolve(proposeKey(ctx, f))
	key := m.rowKey()
	if keyRefusal := askForKey(f, m.key); keyRefusal != nil {
		m.keepFirstRefusal(keyRefusal)
		key = rowKey{isUnknown: true}
	}

	// Even if the key is unknown, the columns are needed to rank this layout against the others.
	m.resolveValueColumns(ctx, key)
	stored := compareWithRows(ctx, f, key, assumedColumns(m.columns))
	m.resolveMerges(key, stored)
	if key.isUnknown {
		return
	}

	columns := assumedColumns(m.columns)
	m.write = resolve(proposeWrite(ctx, f, key, columns))
	write := m.write.assumed()
	for _, other := range proposeOtherColumns(ctx, f, key, columns, write) {
		m.columns = append(m.columns, resolve(other))
	}

	columns = assumedColumns(m.columns)
	m.ignored = resolve(askAboutIgnored(f, key, columns, write))
	m.missing = resolve(proposeDeletes(ctx, f, key, columns, write))
	sqlRefusal := checkTableMapping(f, key, columns, write) // nil unless the rows need custom SQL
	m.resolveRedisSettings(ctx, changedSets)

	m.keepFirstRefusal(askForMeaning(f, columns, stored))
	m.keepFirstRefusal(sqlRefusal)
	m.keepFirstRefusal(askForGroup(f, m.group))
}

// keepFirstRefusal records r, which may be nil, unless there is an earlier refusal. The user sees only one.
func (m *mapping) keepFirstRefusal(r *refusal) {
	if m.refusal == nil {
		m.refusal = r
	}
}

// resolveValueColumns matches pieces with non-key columns, and asks about a value that is left without one.
func (m *mapping) resolveValueColumns(ctx context.Context, key rowKey) {
	m.columns = lists.Map(proposeColumns(ctx, m.facts, key), resolve)

	question := askForValue(ctx, m.facts, key, assumedColumns(m.columns))
	m.keepFirstRefusal(question)
	// If the question offers commands, one of them may still map the value.
	m.canMapValue = question == nil || len(question.offers) > 0
}

// resolveMerges adds a merge rule, such as add or max, to each column.
func (m *mapping) resolveMerges(key rowKey, stored storedValues) {
	for i, l := range m.columns {
		if l.verdict != active {
			m.columns[i].options = withMerges(m.facts, key, l.options, stored)
			continue
		}

		winner := l.options[0]
		merges := proposeMerge(m.facts, key, winner, stored)
		merges = askAboutNulls(m.facts, key, merges)
		m.columns[i] = resolve(merges)

		// The line may now be a question about the rule, so remember that its piece is settled.
		m.matchedPieces = append(m.matchedPieces, winner.value.from)
	}
}

// resolveRedisSettings resolves the lines that say how entries are found in Redis and consumed.
func (m *mapping) resolveRedisSettings(ctx context.Context, changedSets []sample.Key) {
	f := m.facts
	m.take = resolve(proposeTake(ctx, f, m.rowKey(), m.columns))
	m.changed = resolve(proposeChangedSet(f, changedSets))
	m.oldest = resolve(proposeOldest(f, m.rowKey(), assumedColumns(m.columns)))
	m.keepKeys = resolve(proposeKeepKeys(f))
	m.group = resolve(proposeGroup(ctx, f))
}

// assumedColumns returns the columns of the lines that are enabled or awaiting an answer.
func assumedColumns(lines []line[column]) []column {
	written := lists.Filter(lines, line[column].isWritten)
	return lists.Map(written, line[column].assumed)
}

// allColumns returns the assumed key columns, followed by the others.
func (m *mapping) allColumns() []column {
	return slices.Concat(m.rowKey().columns, assumedColumns(m.columns))
}

// rowKey returns the key that the other lines assume.
func (m *mapping) rowKey() rowKey { return m.key.assumed() }

// isReady reports whether the printed mapping has no question to answer.
func (m *mapping) isReady() bool {
	if m.key.verdict.isQuestion() {
		return false
	}
	for _, c := range m.columns {
		if c.verdict.isQuestion() {
			return false
		}
	}
	// keepKeys is never a question, and a question about group is a refusal instead of a line in the file.
	for _, setting := range []line[string]{m.write, m.missing, m.changed, m.oldest, m.take, m.ignored} {
		if setting.verdict.isQuestion() {
			return false
		}
	}
	return true
}

// addLossWarnings adds the warnings that flush migrate would print about the column types. Only a file that
// still has questions needs them, because a complete file gets them from its dry run.
func (m *mapping) addLossWarnings(ctx context.Context) {
	if m.isReady() {
		return
	}

	db := m.table.db
	var noKey []column // the key columns are checked like any others
	mapped := m.table.toDialect(noKey, m.allColumns())
	// An error is unlikely, because the table was just read, and would only omit these warnings.
	losses, _ := db.Tables.Losses(ctx, db.Pool, mapped)
	for _, loss := range losses {
		m.notes = append(m.notes, "WARNING: "+text.Line(loss)+".")
	}
}

// namePartsAfterColumns names the pattern's placeholders after the columns that they fill, as in user:{user_id}.
func (m *mapping) namePartsAfterColumns() {
	columns := m.allColumns()

	// A placeholder {title} would hide the field title. So avoid the names of mapped fields and, while there are open
	// questions, of any field except "id", because the user's answer may map it.
	var reserved []*piece
	for _, field := range m.fields {
		mayBeChosen := !m.isReady() && foldName(field.name) != "id"
		if mayBeChosen || usesPiece(columns, field) {
			reserved = append(reserved, field)
		}
	}

	preferredNames := func(part *piece) []string {
		c, ok := columnFilledBy(columns, part)
		if ok && (c.isKey || slices.Contains(m.matchedPieces, part)) {
			return []string{c.name}
		}
		return nil
	}
	m.nameParts(reserved, preferredNames)
}
