package doctor

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A job can have a thousand similar mappings, each with the same findings. The text report prints those once.

// minGroupSize is the number of findings from which a list of their mappings is easier to read than the findings.
const minGroupSize = 3

// A template is a finding without the names that are specific to its mapping.
type template struct {
	code, column, text string
	isWarning          bool
}

func templateOf(found flush.Finding, m flush.Mapping) template {
	anonymizer := strings.NewReplacer(
		strconv.Quote(m.Keys), "KEYS",
		strconv.Quote(m.Table), "TABLE",
		"--ignore "+flushstate.FormatCode(found.Code, found.Mapping, found.Column), "--ignore CODE",
	)
	return template{code: found.Code, column: found.Column, text: anonymizer.Replace(found.String()), isWarning: found.IsWarning}
}

// A group is one finding, or several that differ only in their mapping. The first stands for the others.
type group []*Finding

// groupFindings returns the groups in the order of their first findings.
func groupFindings(findings []Finding) (groups []group) {
	type groupKey struct {
		template
		isAccepted bool
	}
	keyOf := func(f *Finding) groupKey { return groupKey{f.template, f.IsAccepted} }

	similar := make(map[groupKey]group)
	for i := range findings {
		if f := &findings[i]; f.mapping != "" {
			similar[keyOf(f)] = append(similar[keyOf(f)], f)
		}
	}

	for i := range findings {
		f := &findings[i]
		switch g := similar[keyOf(f)]; {
		case len(g) < minGroupSize:
			groups = append(groups, group{f})
		case g[0] == f:
			groups = append(groups, g)
		}
	}

	return groups
}

func (g group) headline() string {
	first := g[0]
	if len(g) == 1 {
		return first.Check + ": " + first.What
	}

	return fmt.Sprintf("%s: %d mappings, such as %s", first.Check, len(g), first.What)
}
