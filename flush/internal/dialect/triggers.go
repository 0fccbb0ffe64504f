package dialect

import (
	"regexp"
	"slices"
	"strings"
)

// triggerEffects describe how a table's BEFORE UPDATE triggers can undo a write. With SET NEW.views = OLD.views, for
// example, the row can count as affected although a consumed delta was lost.
type triggerEffects struct {
	usesOldRow      bool  // a trigger uses the old row as a whole
	restoredColumns []int // the indexes of the columns that a trigger sets from their old values
}

// mayDiscardValues reports whether a trigger can discard a value although its row counts as affected.
func (e triggerEffects) mayDiscardValues() bool { return e.usesOldRow || len(e.restoredColumns) > 0 }

// analyzeUpdateTriggers scans the source of BEFORE UPDATE triggers for code that restores old values. A trigger
// whose source is hidden is assumed to restore the whole row.
func analyzeUpdateTriggers(t *Table, sources []string) triggerEffects {
	source := strings.Join(sources, ";")
	hasHiddenSource := slices.Contains(sources, "")
	effects := triggerEffects{usesOldRow: hasHiddenSource || wholeOldRow.MatchString(source)}
	for i, c := range t.Columns {
		if restoresColumn(source, c.Name) {
			effects.restoredColumns = append(effects.restoredColumns, len(t.Key)+i)
		}
	}
	return effects
}

// wholeOldRow matches the source of a trigger that uses the old row as a whole, as RETURN OLD does.
var wholeOldRow = regexp.MustCompile(`(?i)\bOLD[^.\w]`)

// restoresColumn reports whether a trigger assigns a column from its old value. Reading the row back can't show
// this, because a value also stays the same if a trigger merely normalizes it, for example to lowercase.
func restoresColumn(source, column string) bool {
	if source == "" {
		return false
	}

	// For the column views, the pattern matches SET NEW.views = OLD.views and THEN NEW."views" := OLD."views" + 1.
	// Requiring the start of a statement rules out a comparison such as IF NEW.views = OLD.views.
	const (
		optionalQuote  = "[\"`]?"
		statementStart = `(\b(SET|THEN|ELSE|BEGIN)\b|[;,\n])\s*`
	)
	name := optionalQuote + regexp.QuoteMeta(column)
	assignment := `(NEW\.)?` + name + optionalQuote + `\s*:?=`
	usesOldValue := `[^;]*\bOLD\.` + name + `(\W|$)`
	return regexp.MustCompile(`(?i)` + statementStart + assignment + usesOldValue).MatchString(source)
}
