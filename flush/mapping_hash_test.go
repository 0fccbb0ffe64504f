package flush

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// allHashes returns every hash that a worker stores for a job with one mapping.
func allHashes(m Mapping) []string {
	r := compileMappings([]Mapping{m})[0]
	return []string{hashMappings(m), r.Hash, r.RowsHash, r.LookupHash}
}

// verbatimHashesOf returns what allHashes would if it hashed stated defaults.
func verbatimHashesOf(m Mapping) []string {
	hashes := m.verbatimHashes()
	return []string{hashVerbatim(m), hashes.settings, hashes.rows, hashes.lookup}
}

func totalsMapping(mapping, likes Absent) Mapping {
	return Mapping{
		Keys: "post:{id}", Table: "post", Write: Update, Absent: mapping, Key: []Column{{Name: "id", Type: Int64}},
		Columns: []Column{{Name: "views", Type: Int64}, {Name: "likes", Type: Int64, Absent: likes}},
	}
}

func statusQueue(each *Each) Mapping {
	return Mapping{
		Keys: "status:{id}", Source: Lists, Each: each, Take: true, Table: "orders",
		Key: []Column{{Name: "id", Type: Int64}}, Columns: []Column{{Name: "status", Type: Text}},
	}
}

func TestOnlyStatedDefaultsKeepTheHashes(t *testing.T) {
	t.Parallel()
	consumed := func(m Mapping) Mapping {
		m.Take = true
		return m
	}
	mirrored := func(m Mapping) Mapping {
		m.Write = ""
		return m
	}
	tests := []struct {
		name          string
		before, after Mapping
		isEdit        bool
	}{
		{name: "absent: null", before: totalsMapping("", ""), after: totalsMapping(AbsentNull, "")},
		{name: "absent: null on a column", before: totalsMapping("", ""), after: totalsMapping("", AbsentNull)},
		{name: "oldest: left", before: statusQueue(&Each{}), after: statusQueue(&Each{Oldest: Left})},

		{name: "absent: keep", before: totalsMapping("", ""), after: totalsMapping(AbsentKeep, ""), isEdit: true},
		{name: "oldest: right", before: statusQueue(&Each{}), after: statusQueue(&Each{Oldest: Right}), isEdit: true},
		{name: "exception to absent: keep", isEdit: true,
			before: totalsMapping(AbsentKeep, ""), after: totalsMapping(AbsentKeep, AbsentNull)},
		{name: "absent: null with take", isEdit: true,
			before: consumed(totalsMapping("", "")), after: consumed(totalsMapping(AbsentNull, ""))},
		{name: "absent: null in a plain mirror", isEdit: true,
			before: mirrored(totalsMapping("", "")), after: mirrored(totalsMapping(AbsentNull, ""))},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			isSame := slices.Equal(allHashes(tt.after), verbatimHashesOf(tt.before))

			assert.Equal(t, isSame, !tt.isEdit)
			assert.Equal(t, hashAliases([]Mapping{tt.after})[hashVerbatim(tt.before)], "")
		})
	}
}

func TestHashesOfEquivalentConfigsAreAliases(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name          string
		before, after Mapping
	}{
		{name: "absent was stated", before: totalsMapping(AbsentNull, ""), after: totalsMapping(AbsentNull, "")},
		{name: "absent was partly stated", before: totalsMapping("", AbsentNull), after: totalsMapping(AbsentNull, AbsentNull)},
		{name: "oldest was stated", before: statusQueue(&Each{Oldest: Left}), after: statusQueue(&Each{Oldest: Left})},
		{name: "there was no each", before: statusQueue(nil), after: statusQueue(&Each{Oldest: Left})},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			aliases := hashAliases([]Mapping{tt.after})

			for i, stored := range verbatimHashesOf(tt.before) {
				if current := allHashes(tt.after)[i]; stored != current {
					assert.Equal(t, aliases[stored], current)
				}
			}
		})
	}
}
