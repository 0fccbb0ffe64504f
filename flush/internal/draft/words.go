package draft

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A vocabulary is a list of stems.
type vocabulary []string

func (v vocabulary) hasAny(stems []string) bool {
	return slices.ContainsFunc(stems, func(s string) bool { return slices.Contains(v, s) })
}

// without returns the stems that the vocabulary lacks.
func (v vocabulary) without(stems []string) []string {
	return slices.DeleteFunc(slices.Clone(stems), func(s string) bool { return slices.Contains(v, s) })
}

// These words have a meaning in the names of keys, tables and columns.
var (
	fillers = vocabulary(stems("count counter cnt num number total sum times of n nr at on is"))
	periods = vocabulary(stems("today yesterday daily day weekly week monthly month hourly hour yearly year period bucket"))
	moments = vocabulary(stems("at time timestamp ts date datetime seen created updated modified"))
	changes = vocabulary(stems("updated modified changed last"))
	amounts = vocabulary(stems("delta increment incr diff change amount quantity value score"))

	longPeriods = vocabulary(stems("week month quarter year"))

	// generics name any value, and qualifiers add little to the name before or after them.
	generics   = vocabulary(stems("value val amount quantity score points data payload body content time timestamp ts"))
	qualifiers = vocabulary(stems("address addr code message msg text name ms millis seconds secs unit client remote http request"))

	// risingCounts only grow, and fallingCounts can go down as well.
	risingCounts  = vocabulary(stems("views clicks downloads plays impressions shares pulls requests searches logins uv"))
	fallingCounts = vocabulary(stems("likes dislikes votes downvotes followers favorites stars collects bookmarks comments replies " +
		"stock inventory balance credits coins gold gems money cash energy health points score rating rank quantity online price"))
)

// synonyms has the stem that stands for each of some others.
var synonyms = map[string]string{
	"pv": "view", "pageview": "view", "hit": "view", "visit": "view", "read": "view", "brows": "view",
	"thumb": "lik", "prais": "lik", "digg": "lik", "fav": "favorit", "favourit": "favorit", "qty": "quantity",
	"following": "follow", "followe": "follow", "fan": "follower",
}

// stems returns the words of a name in a form that is the same for likes, like and liked. Numbers are left out.
func stems(name string) (list []string) {
	for _, w := range words(name) {
		w = singular(w)
		for _, ending := range []string{"ed", "e"} {
			if len(w) > len(ending)+2 {
				w = strings.TrimSuffix(w, ending)
			}
		}
		w = cmp.Or(synonyms[w], w)
		if strings.Trim(w, "0123456789") != "" {
			list = append(list, w)
		}
	}
	return list
}

func isCount(stems []string) bool { return risingCounts.hasAny(stems) || fallingCounts.hasAny(stems) }

// ownerOf returns the stem of user for the column user_id, and "" for a column that has no id of another table.
func ownerOf(column string) string {
	s := stems(column)
	switch {
	case len(s) > 1 && slices.Contains([]string{"id", "uuid"}, s[len(s)-1]):
		return s[len(s)-2]
	case slices.Equal(s, []string{"uid"}):
		return "user"
	}
	return ""
}

func lastOf(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[len(list)-1]
}

// A tableColumn is a column of the existing table.
type tableColumn = dialect.OutlineColumn

// isPlainNumber reports whether a column has numbers that are neither ids nor times.
func isPlainNumber(c tableColumn) bool {
	return (c.Type.Kind == 0 || c.Type.Kind.IsNumber()) && ownerOf(c.Name) == "" && fold(c.Name) != "id" && !moments.hasAny(stems(c.Name))
}

// isTime reports whether a column takes times, also if it is declared as a text.
func isTime(c tableColumn) bool {
	isText := c.Type.Kind == 0 || c.Type.Kind == value.Text
	return c.Type.Kind == value.Timestamp || isText && !isDay(c) && moments.hasAny([]string{lastOf(stems(c.Name))})
}

// isMilestone reports whether a value in a column changes what its row means, as one in deleted_at does.
func isMilestone(c tableColumn) bool {
	return vocabulary(stems("deleted removed discarded archived revoked verified confirmed banned suspended disabled locked canceled cancelled")).hasAny(stems(c.Name))
}

// isDay reports whether a column takes days, also if it is declared as a text.
func isDay(c tableColumn) bool {
	isText := c.Type.Kind == 0 || c.Type.Kind == value.Text
	return c.Type.Kind == value.Date || isText && slices.Contains([]string{"day", "date", "on"}, lastOf(words(c.Name)))
}

type tableColumns []tableColumn

// allColumns returns the application's columns, which leaves out the one that the worker keeps for itself.
func (d *draft) allColumns() tableColumns {
	return tableColumns(d.table.Columns).filter(func(c tableColumn) bool { return c.Name != dialect.VersionColumn })
}

func (cs tableColumns) filter(keep func(c tableColumn) bool) tableColumns {
	return slices.DeleteFunc(slices.Clone(cs), func(c tableColumn) bool { return !keep(c) })
}

func (cs tableColumns) names() []string {
	return lists.Map(cs, func(c tableColumn) string { return c.Name })
}

// named returns the column with this name, or else those that have it in another spelling.
func (cs tableColumns) named(name string) tableColumns {
	if exact := cs.filter(func(c tableColumn) bool { return c.Name == name }); len(exact) > 0 {
		return exact
	}
	folded := fold(name)
	return cs.filter(func(c tableColumn) bool { return folded != "" && fold(c.Name) == folded })
}

// coreOf returns the stems that tell a column or field from the others of a table: view for article_view_count.
func coreOf(name string, table []string) []string {
	all := stems(name)
	for _, core := range [][]string{vocabulary(table).without(fillers.without(all)), fillers.without(all)} {
		if len(core) > 0 {
			return core
		}
	}
	return nil
}

// meaning returns the columns with a name, or else those whose names mean the same: view_count for views.
func (cs tableColumns) meaning(name string, table []string) tableColumns {
	if exact := cs.named(name); len(exact) > 0 {
		return exact
	}
	core := coreOf(name, table)
	return cs.filter(func(c tableColumn) bool { return core != nil && slices.Equal(coreOf(c.Name, table), core) }).closestTo(words(name))
}

// closestTo returns those of some columns with one meaning that have the very words that were said: for views, that is
// views before view_count, that before total_views, and all before hits.
func (cs tableColumns) closestTo(said []string) tableColumns {
	isSaid := func(word string) bool {
		return slices.ContainsFunc(said, func(other string) bool { return singular(other) == singular(word) })
	}
	for _, isClose := range []func(name []string) bool{
		func(name []string) bool { return len(vocabulary(said).without(name)) == 0 },
		func(name []string) bool {
			return len(name) == 2 && isSaid(name[0]) && (name[1] == "count" || name[1] == "at")
		},
		func(name []string) bool { return slices.ContainsFunc(name, isSaid) },
	} {
		if closest := cs.filter(func(c tableColumn) bool { return isClose(words(c.Name)) }); len(closest) > 0 {
			return closest
		}
	}
	return cs
}

// namedBy returns the columns whose words are all among those of a pattern. Columns with more words come first, and
// then those that a later word names.
func (cs tableColumns) namedBy(pattern, table []string) tableColumns {
	named := cs.filter(func(c tableColumn) bool {
		core := coreOf(c.Name, table)
		return core != nil && len(vocabulary(pattern).without(core)) == 0
	})
	return lists.Best(named, func(c tableColumn) []int {
		core := coreOf(c.Name, table)
		return []int{len(core), slices.Index(pattern, lastOf(core))}
	})
}
