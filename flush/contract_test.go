package flush

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Mapping]("Mapping"),
		contract.Stored[Member]("Member"),
		contract.JSON[Parked]("Parked"),
		contract.JSON[Plan]("Plan"),
		contract.JSON[Resync]("Resync"),
		contract.Text("ErrSteppedDown", ErrSteppedDown.Error()),
		listStoredOrigins(t),
	)
}

// listStoredOrigins returns examples of how a stored meaning describes the sources of a mapping's columns. A release
// that reworded them would overlook the removal of "merge: add", or pause an accepted mapping again.
func listStoredOrigins(t *testing.T) (lines []string) {
	t.Helper()
	reading := func(fields ...string) (columns []Column) {
		for i, field := range fields {
			columns = append(columns, Column{Name: fmt.Sprint("c", i), Type: Text, Field: field})
		}
		return columns
	}
	id := []Column{{Name: "id", Type: Text}}
	idAnd := func(name string) []Column { return slices.Concat(id, []Column{{Name: name, Type: Text}}) }

	for label, m := range map[string]Mapping{
		"hash":       {Key: id, Columns: reading("views", "id")},
		"taken hash": {Key: id, Columns: reading("views", "id"), Take: true},
		"whole hash": {Key: id, Columns: []Column{{Name: "doc", Type: JSON, Field: rows.WholeField}}},
		"constant":   {Key: id, Columns: append(reading("views"), Column{Name: "kind", Type: Text, Field: rows.NoField, Default: new(string)})},
		"string":     {Key: id, Columns: reading("value"), Source: Strings},
		"count":      {Key: id, Columns: []Column{{Name: "likes", Type: Int64}}, Source: Sets, Count: true},
		"document":   {Key: id, Columns: reading("a.b"), Source: Documents},
		"array":      {Key: idAnd("sku"), Source: Documents, Each: &Each{Path: "items"}},
		"fields":     {Key: idAnd("name"), Columns: reading("value"), Each: &Each{}},
		"JSON value": {Key: idAnd("name"), Columns: reading("a.b"), Each: &Each{Value: EachJSON}},
		"patterns":   {Key: idAnd("a"), Columns: reading("b"), Each: &Each{Name: "n:{a}", Value: "v:{b}"}},
		"sorted set": {Key: idAnd("member"), Columns: reading("score"), Source: SortedSets, Each: &Each{}, Missing: Delete},
	} {
		m.Keys, m.Table = "post:{id}", "post"
		require.NoError(t, CheckMappings([]Mapping{m}), label)

		r := compileMappings([]Mapping{m})[0]
		for column, origin := range r.Mapper.DescribeOrigins() {
			lines = append(lines, contract.Text("origin of "+column+" in "+label, origin)...)
		}
		if scope := configguard.Of(r).DeleteScope; scope != "" {
			lines = append(lines, contract.Text("delete scope of "+label, scope)...)
		}
	}

	return lines
}
