package flush

import (
	"slices"
	"strings"
	"testing"
	"time"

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
		{name: "absent: null in a mirror", before: mirrored(totalsMapping("", "")), after: mirrored(totalsMapping(AbsentNull, ""))},
		{name: "oldest: left", before: statusQueue(&Each{}), after: statusQueue(&Each{Oldest: Left})},

		{name: "absent: keep", before: totalsMapping("", ""), after: totalsMapping(AbsentKeep, ""), isEdit: true},
		{name: "oldest: right", before: statusQueue(&Each{}), after: statusQueue(&Each{Oldest: Right}), isEdit: true},
		{name: "exception to absent: keep", isEdit: true,
			before: totalsMapping(AbsentKeep, ""), after: totalsMapping(AbsentKeep, AbsentNull)},
		{name: "absent: null with take", isEdit: true,
			before: consumed(totalsMapping("", "")), after: consumed(totalsMapping(AbsentNull, ""))},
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

// upgradedJob states every default that 0.17 didn't ask for.
func upgradedJob() []Mapping {
	id := Column{Name: "id", Type: Int64}
	return []Mapping{{
		Keys: "user:{id}", Table: "users", Write: Upsert, Absent: AbsentNull, Key: []Column{id},
		Columns: []Column{{Name: "name", Type: Text}, {Name: "seen", Type: Timestamp, StoredIn: "UTC"}},
	}, {
		Keys: "board", Source: SortedSets, Each: &Each{}, Missing: Keep, Table: "board",
		Key: []Column{{Name: "member", Type: Text}}, Columns: []Column{{Name: "score", Type: Int64}},
	}, {
		Name: "chats", Keys: "messages", Source: Lists, Each: &Each{Value: EachJSON, Oldest: Left}, Take: true, NoRow: NoRowDrop,
		Values: []Column{id, {Name: "body", Type: Text}}, SQL: []string{"UPDATE chats SET body = :body WHERE id = :id"},
	}}
}

// The hashes are those that the binary of 0.17 stored in Redis for the job before its upgrade.
func TestUpgradedJobKeepsTheHashesOfRelease17(t *testing.T) {
	t.Parallel()
	mappings := upgradedJob()
	var got []string
	for _, r := range compileMappings(mappings) {
		got = append(got, r.RowsHash+" "+r.LookupHash)
	}
	aliases := hashAliases(mappings)

	const job, users = "9b9da875f7fb", "609d6ad46f6b"
	assert.Equal(t, hashMappings(mappings...), job)
	assert.Equal(t, strings.Join(got, ", "), users+" 977af05866b1, e2883fa4b680 bd2a678bf549, 52df2d8ce773 ef1ce4798288")
	assert.Equal(t, aliases["46063c22f56d"], job, "a worker's report")

	const partlyStated = "the file already had write: upsert and missing: keep"
	assert.Equal(t, aliases["a842e4c2645a"], job, partlyStated)
	assert.Equal(t, aliases["d5899786b7bc"], job, partlyStated)
	assert.Equal(t, aliases["e1fda69243f9"], users, partlyStated)
}

func TestChooseReportedHash(t *testing.T) {
	t.Parallel()
	aliases := map[string]string{"stated": "plain", "partly stated": "plain"}
	now := time.Now()
	me := Member{Config: "stated", Started: now}
	for _, tt := range []struct {
		name  string
		other Member
		want  string
	}{
		{name: "same config", other: Member{Config: "stated"}, want: "stated"},
		{name: "edited config", other: Member{Config: "edited"}, want: "stated"},
		{name: "older worker without defaults", other: Member{Config: "plain", Started: now.Add(-time.Hour)}, want: "plain"},
		{name: "newer worker without defaults", other: Member{Config: "plain", Started: now.Add(time.Hour)}, want: "plain"},
		{name: "fewer defaults", other: Member{Config: "partly stated", Started: now.Add(time.Hour)}, want: "partly stated"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, chooseReportedHash(me.Config, []Member{me, tt.other}, aliases), tt.want)
		})
	}
}

func TestLargeJobHasFewSpellings(t *testing.T) {
	t.Parallel()
	const settings = 6 // write, absent, stored_in, missing, oldest and no_row

	assert.Len(t, spellings(slices.Repeat(upgradedJob(), 20)), 1<<settings)
}

func TestZoneUTCIsNoEditUnlessTheColumnStoresAnotherZone(t *testing.T) {
	t.Parallel()
	for storedIn, wantEdit := range map[string]bool{"": false, "UTC": false, "Asia/Shanghai": true} {
		t.Run("stored in "+storedIn, func(t *testing.T) {
			before, after := upgradedJob(), upgradedJob()
			before[0].Columns[1].StoredIn = storedIn
			after[0].Columns[1].StoredIn = storedIn
			after[0].Columns[1].Zone = "UTC"

			assert.Equal(t, hashMappings(before...) != hashMappings(after...), wantEdit)
		})
	}
}
