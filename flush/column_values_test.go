package flush

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // the machine may have no zones

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	javaText   = "\xac\xed\x00\x05t\x00\x01n"
	pickleText = "\x80\x02X\x01\x00\x00\x00nq\x00."
)

// The arguments of compile and newMapper for a standalone mapping.
const sharesRows, exactKey = false, false

// An outcome is the result of a conversion: the cells of a row, or part of the reason why the value is parked.
type outcome struct{ cells, reason string }

func storedAs(cells string) outcome   { return outcome{cells: cells} }
func parkedFor(reason string) outcome { return outcome{reason: reason} }

func assertOutcome(t *testing.T, row []any, bad *rows.BadValue, want outcome) {
	t.Helper()
	var cells []string
	for _, cell := range row {
		cells = append(cells, value.Show(cell))
	}

	if want.reason != "" {
		require.NotEqual(t, bad, nil, "the value must be parked", cells)
		assert.Contains(t, bad.Reason, want.reason)
		return
	}
	assert.Equal(t, bad, nil)
	assert.Equal(t, strings.Join(cells, " "), want.cells)
}

// The notations are those of https://github.com/redisson/redisson/issues/146 and /754, and of
// https://github.com/alibaba/fastjson/issues/3725.
func TestSerializedValuesAreDecodedOrParked(t *testing.T) {
	needsQuoted, java, pickle := parkedFor("quoted: true"), parkedFor("Java serialization"), parkedFor("Python pickle")
	number, text, json := Column{Type: Int64}, Column{Type: Text}, Column{Type: JSON}
	date, timestamp := Column{Type: Date}, Column{Type: Timestamp}
	berlin := Column{Type: Timestamp, Zone: "Europe/Berlin"}
	tests := map[Source][]struct {
		column Column
		input  string
		want   outcome // in a mirror
		update outcome // with write: update, if it differs from want
		quoted outcome // with quoted: true, if it differs from update
	}{
		Strings: {
			{column: number, input: `"5"`, want: needsQuoted, update: storedAs("5")},
			{column: number, input: `["java.lang.Long",5]`, want: needsQuoted, update: storedAs("5")},
			{column: number, input: `-5L`, want: needsQuoted, update: storedAs("-5")},
			{column: number, input: `5B`, want: needsQuoted, quoted: storedAs("5")},
			{column: number, input: `["a",5]`, want: parkedFor("not a 64")},
			{column: number, input: `["a.B",5,6]`, want: parkedFor("not a 64")},
			{column: number, input: `null`, want: parkedFor("nulls"), quoted: storedAs("NULL")},
			{column: Column{Type: Float64}, input: `1.5D`, want: needsQuoted, update: storedAs("1.5")},
			{column: Column{Type: Bool}, input: `"true"`, want: needsQuoted, update: storedAs("true")},
			{
				column: Column{Type: UUID}, input: strings.Repeat("1", 31) + "D",
				want: storedAs(`"11111111-1111-1111-1111-11111111111d"`),
			},
			{column: text, input: `"5L"`, want: storedAs(`"\"5L\""`), quoted: storedAs(`"5L"`)},
			{column: text, input: `"a" "b"`, want: storedAs(`"\"a\" \"b\""`)},
			{column: json, input: `"[1]"`, want: storedAs(`"\"[1]\""`), quoted: storedAs(`"[1]"`)},
			{column: json, input: `Set[1L,"2L"]`, want: needsQuoted, update: storedAs(`"[1,\"2L\"]"`)},
			{column: json, input: `[1L2]`, want: parkedFor("not JSON")},

			{column: date, input: `20261225`, want: parkedFor("date(yyyymmdd)"), update: storedAs(`"2026-12-25"`)},
			{column: date, input: `20260230`, want: parkedFor("not a date")},
			{column: date, input: `2026/12/25`, want: parkedFor("not a date"), update: storedAs(`"2026-12-25"`)},
			{
				column: timestamp, input: `2026-12-25T18:00[Asia/Shanghai]`,
				want: parkedFor("zone:"), update: storedAs("2026-12-25T10:00:00Z"),
			},
			{column: timestamp, input: `2026-12-25 18:00 EST`, want: parkedFor("not a timestamp")},
			{column: berlin, input: `2026-03-29 02:30`, want: storedAs("2026-03-29T01:30:00Z")}, // skipped hour
			{column: berlin, input: `2026-03-29 03:00`, want: storedAs("2026-03-29T01:00:00Z")},
			{column: berlin, input: `2026-10-25 02:30`, want: storedAs("2026-10-25T00:30:00Z")}, // repeated hour
			{column: berlin, input: `2026-10-25 03:00`, want: storedAs("2026-10-25T02:00:00Z")},
			{column: berlin, input: `2026-03-08 02:30 America/New_York`, want: storedAs("2026-03-08T07:30:00Z")},
			{column: berlin, input: `"2026-10-25 03:00Z"`, want: storedAs("2026-10-25T03:00:00Z")},

			{column: Column{Type: Text, Replace: true}, input: javaText, want: java},
			{column: Column{Type: Text, Replace: true}, input: pickleText, want: pickle},
			{column: number, input: "I5\n.", want: pickle},
			{column: Column{Type: Bytes}, input: javaText, want: storedAs(`"\xac\xed\x00\x05t\x00\x01n"`)},
		},
		Documents: {
			{column: number, input: javaText, want: java},
			{column: number, input: `"{\"n\":1}"`, want: needsQuoted, update: storedAs("1")},
			{column: number, input: `["a.B",{"n":1L}]`, want: needsQuoted, update: storedAs("1")},
			{column: number, input: `{"other":1}`, want: storedAs("NULL")},
			{column: Column{Type: Int64, Field: "1.n"}, input: `["a.B",{"n":1}]`, want: storedAs("1")},
			{column: Column{Type: Int64, Field: "a.n"}, input: `{"a":"{\"n\":1}"}`, want: needsQuoted, update: storedAs("1")},
			{column: text, input: `{"n":"null"}`, want: storedAs(`"null"`)},
		},
	}
	for source, cases := range tests {
		for _, tt := range cases {
			tt.column.Name = "n"
			run := func(mode string, m Mapping, want outcome) {
				t.Run(fmt.Sprintf("%s %s %s", mode, source, tt.input), func(t *testing.T) {
					m.Keys, m.Source = "{id}", source
					m.Key, m.Columns = []Column{{Name: "id", Type: Text}}, []Column{tt.column}

					row, bad := valuesOf(m.compile(sharesRows).Mapper, &rows.Value{Type: rows.String, Texts: []string{tt.input}})

					assertOutcome(t, row, bad, want)
				})
			}
			run("mirror", Mapping{}, tt.want)
			run("update", Mapping{Write: Update}, cmp.Or(tt.update, tt.want))
			run("quoted", Mapping{Quoted: true}, cmp.Or(tt.quoted, tt.update, tt.want))
		}
	}
}

func TestItemsAreConvertedToRowsOrParked(t *testing.T) {
	id, n := Column{Name: "id", Type: Int64}, Column{Name: "n", Type: Int64}
	defaulted := Column{Name: "c", Type: Int64, Default: new("9")}
	one := Column{Name: "c", Type: Int64, Constant: new("1")}
	hour := Column{Name: "at", Type: Timestamp}
	text := Column{Name: "a", Type: Text}
	ref := Column{Name: "ref", Type: Int64, Nulls: []string{"None", "n.a."}}
	owner := Column{Name: "owner", Type: Int64, Empty: EmptyNull}
	each := func(source Source, name, pattern string, columns ...Column) Mapping {
		return Mapping{
			Keys: "k", Source: source, Each: &Each{Name: name, Value: pattern}, Key: columns[:1], Columns: columns[1:],
		}
	}
	hash := Mapping{Keys: "k", Key: []Column{id}, Columns: []Column{n}}
	quoted := hash
	quoted.Quoted = true
	consumed := hash
	consumed.Take = true

	tests := []struct {
		mapping Mapping
		reply   string // the elements that Redis returns, separated by spaces
		want    outcome
	}{
		{each(Hashes, "{id}", "", id, n), `["java.lang.Long",7] "5"`, storedAs("7 5")},
		{each(Hashes, "{id}", "", id, n), `"1e3" 5`, parkedFor("not a plain integer")},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:None 5`, storedAs("7 NULL 5")},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:n.a. 5`, storedAs("7 NULL 5")},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:1e3 5`, parkedFor("not a plain integer")},
		{each(Hashes, "{id}", "", id, n), `12F 5`, parkedFor("not a 64")},
		{each(Hashes, "{id}", "", id, n), javaText + " 5", parkedFor("Java serialization")},
		{each(Hashes, `"{id}"`, "", id, n), `"7" 5`, storedAs("7 5")},
		{each(Hashes, "p{id}", "", id, n), pickleText + " 5", parkedFor("Python pickle")},
		{each(Hashes, "p{id}", "", id, n), `p7L 5`, parkedFor("not a 64")},
		{each(Hashes, "{a}:{id}", "{n}:{b}", text, n, defaulted), `"x:7" "5:1:2"`, storedAs(`"x" 5 9`)},
		{each(Hashes, "{id}", "{a}|{owner}", id, text, owner), "7 red|", storedAs(`7 "red" NULL`)},
		{each(Hashes, "{id}", "{owner}|{a}", id, owner, text), "7 |red", storedAs(`7 NULL "red"`)},
		{each(Hashes, "{id}", "{a}|{owner}", id, text, owner), "7 |9", parkedFor("does not match")},
		{each(Hashes, "{id}", "{a*}|{owner}", id, text, owner), "7 |a|9", storedAs(`7 "|a" 9`)},
		{each(Hashes, "{id}:{owner}", "", id, owner, n), "7: 5", parkedFor("does not match")},
		{each(Hashes, "{id}", "", id, defaulted, n), "7 5", storedAs("7 9 5")},
		{each(Hashes, "{id}", "", id, one), "7 5", storedAs("7 1")},
		{each(Hashes, "{id}", EachJSON, id, one, n), `7 {"c":3,"n":5}`, storedAs("7 1 5")},
		{each(Hashes, "{at}", "", hour, n), "2026010215 5", storedAs("2026-01-02T15:00:00Z 5")},
		{each(Hashes, "{at}", "", hour, n), "2026-01-02T15 5", storedAs("2026-01-02T15:00:00Z 5")},
		{each(Hashes, "{at}", "", hour, n), "1801010215 5", parkedFor("timestamp(s)")},
		{each(Hashes, "{id}", "", id, hour), "7 2026010215", parkedFor("timestamp(s)")},
		{consumed, "id 7 n 5 likes 2", parkedFor(`"likes", which the mapping no longer has`)},
		{each(Sets, "{id}", "", id, defaulted), "7", storedAs("7 9")},
		{each(SortedSets, "{id}", "", id, n), "7 5", storedAs("7 5")},
		{each(Hashes, "{id}", EachJSON, id, n), `7 {"m":1}`, parkedFor("none of the paths n")},
		{each(Hashes, "{id}", EachJSON, id, n), `7 {"n":null}`, storedAs("7 NULL")},
		{each(Hashes, "{id}", EachJSON, id, Column{Name: "value", Type: JSON}), `7 [1]`, storedAs(`7 "[1]"`)},
		{each(Hashes, "{id}", EachJSON, id, Column{Name: "value", Type: JSON}), `7 {"value":2}`, storedAs(`7 "2"`)},
		{hash, `id 7 "n" 5`, parkedFor("quoted: true")},
		{hash, pickleText + " 5", parkedFor("Python pickle")},
		{hash, `id 7 n`, parkedFor("not a list of fields")},
		{hash, `n 5`, parkedFor("missing")},
		{quoted, `id "7" "n" 5`, storedAs("7 5")},
		{quoted, `id 7 "n" 5 n 6`, parkedFor("both with and without")},
	}
	for _, tt := range tests {
		t.Run(tt.reply, func(t *testing.T) {
			mapper, err := tt.mapping.newMapper(exactKey)
			require.NoError(t, err)
			items := rows.AppendItems(nil, mapper.Kind(), "k", strings.Split(tt.reply, " "))
			row := make([]any, 1+len(tt.mapping.Columns))

			bad := mapper.Row(&items[0], nil, row)

			assertOutcome(t, row, bad, tt.want)
		})
	}

	mapper, _ := quoted.newMapper(exactKey)
	fields, keyFields := mapper.TakenFields()
	assert.SliceEqual(t, fields, []string{`id`, `"id"`, `n`, `"n"`})
	assert.Equal(t, keyFields, 2, "both spellings of id identify the row")
}

func TestLoadKeepsLocalTimesAndCompactDates(t *testing.T) {
	m := Mapping{
		Keys: "k:{day}", Key: []Column{{Name: "day", Type: "date(yyyymmdd)"}},
		Columns: []Column{{Name: "at", Type: Timestamp, Zone: "Asia/Shanghai"}},
	}
	mapper := m.compile(sharesRows).Mapper
	row := []any{"2026-12-25", time.Date(2026, 12, 25, 10, 0, 0, 0, time.UTC)}

	encoded, err := mapper.EncodeValue([][]any{row})
	require.NoError(t, err)
	assert.Equal(t, mapper.KeyName(row[:1]), "k:20261225")
	assert.Equal(t, encoded.Texts[0], "2026-12-25T18:00:00+08:00")

	// A second spelling of the date is rejected.
	key, bad := mapper.PKPrefix([]string{"2026-12-25"})
	assertOutcome(t, key, bad, parkedFor(`written "20261225"`))
}

func TestAdviceFitsTheColumn(t *testing.T) {
	m := Mapping{
		Keys: "k", Take: true,
		Key: []Column{{Name: "id", Type: Int64}}, Columns: []Column{{Name: "n", Type: Int64, Merge: Add}},
	}
	mapper, _ := m.newMapper(exactKey)
	for fields, advice := range map[string]string{
		"id null n 1": ": write a value",
		"n 1":         "correct the field in the mapping",
		"id 7 n x":    ": write a valid value",
	} {
		t.Run(fields, func(t *testing.T) {
			bad := mapper.Row(&rows.Item{Kind: rows.Hash, Key: "k", Fields: strings.Fields(fields)}, nil, make([]any, 2))

			require.NotEqual(t, bad, nil)
			if !strings.HasSuffix(bad.Reason, advice) {
				t.Errorf("got the reason %q, want the suffix %q", bad.Reason, advice)
			}
		})
	}
}

func TestDefaultNowIsTimeOfConversion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := Mapping{Keys: "{id}", Absent: AbsentNull, Table: "t", Key: []Column{{Name: "id", Type: Text}}, Columns: []Column{
			{Name: "given", Type: Date, Default: new(Now)},
			{Name: "at", Type: "timestamp(s)", Default: new(Now)},
			{Name: "day", Type: Date, Default: new(Now), Zone: "America/New_York"},
		}}
		require.NoError(t, m.Check())
		mapper := m.compile(sharesRows).Mapper

		time.Sleep(time.Hour + time.Nanosecond)
		row, bad := valuesOf(mapper, &rows.Value{
			Type: rows.Hash, Texts: []string{"2026-01-02", "", ""}, Missing: []bool{false, true, true},
		})

		assertOutcome(t, row, bad, storedAs(`"2026-01-02" 2000-01-01T01:00:00Z "1999-12-31"`))
	})
}

func TestNowIsNotStoredAsAWord(t *testing.T) {
	for name, column := range map[string]Column{
		"text default":  {Name: "at", Type: Text, Default: new(Now)},
		"text constant": {Name: "at", Type: Text, Constant: new(Now)},
		"bytes default": {Name: "at", Type: Bytes, Default: new(Now)},
	} {
		t.Run(name, func(t *testing.T) {
			m := Mapping{Keys: "{id}", Table: "t", Key: []Column{{Name: "id", Type: Text}}, Columns: []Column{column}}

			assert.Contains(t, fmt.Sprint(m.Check()), "only for the types timestamp and date")
		})
	}
}

// valuesOf returns the cells after the key, for a mapping whose key has one part.
func valuesOf(m *rows.Mapper, v *rows.Value) ([]any, *rows.BadValue) {
	row := make([]any, m.Width())
	it, _ := m.ValueItem("k", v)
	return row[1:], m.Row(&it, []any{"k"}, row)
}

// Existing config files rely on both meanings, so the description must say which one a column gets.
func TestDescribeDisambiguatesKeyPartAndField(t *testing.T) {
	tests := map[string]struct {
		take                  bool
		fields, origin, cells string
	}{
		"mirror": {fields: "id inside n 1", origin: "field id, not the key part {id}", cells: `"7" "inside"`},
		"take":   {take: true, fields: "n 1", origin: "key part {id}, not a field of the value", cells: `"7" "7"`},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			m := Mapping{
				Keys: "p:{id}", Table: "p", Create: true, Take: tt.take, Key: []Column{{Name: "id", Type: Text}},
				Columns: []Column{{Name: "other", Field: "id", Type: Text}, {Name: "n", Type: Int64, Overwrite: true}},
			}

			descriptions, err := Describe([]Mapping{m})
			require.NoError(t, err)
			assert.Equal(t, descriptions[0].Origins["other"], tt.origin)

			mapper := m.compile(sharesRows).Mapper
			row := make([]any, 3)
			pkPrefix, _ := mapper.PKPrefix([]string{"7"})
			bad := mapper.Row(&rows.Item{Kind: rows.Hash, Key: "p:7", Fields: strings.Fields(tt.fields)}, pkPrefix, row)
			assertOutcome(t, row[:2], bad, storedAs(tt.cells))
		})
	}
}

func TestNameWithoutIDGetsCommandThatRemovesIt(t *testing.T) {
	byUser := func(source Source, name string) Mapping {
		key := []Column{{Name: "post", Type: Int64}, {Name: "user", Type: Int64}}
		return Mapping{Keys: "likes:{post}", Source: source, Each: &Each{Name: name}, Key: key}
	}
	mirror := Mapping{
		Keys: "likes:{post}", Source: Sets,
		Key: []Column{{Name: "post", Type: Int64}}, Columns: []Column{{Name: "member", Type: Int64}},
	}

	for name, tt := range map[string]struct {
		mapping    Mapping
		name, want string
	}{
		"set":                {mapping: byUser(Sets, "{user}"), name: "undefined", want: ": remove it with SREM likes:7 undefined"},
		"sorted set":         {mapping: byUser(SortedSets, "{user}"), name: "None", want: ": remove it with ZREM likes:7 None"},
		"hash":               {mapping: byUser(Hashes, "{user}"), name: "null", want: ": remove it with HDEL likes:7 null"},
		"mirror":             {mapping: mirror, name: "", want: ": remove it with SREM likes:7 ''"},
		"part of a name":     {mapping: byUser(Sets, "$u {user}"), name: "$u nil", want: ": remove it with SREM likes:7 '$u nil'"},
		"possibly a real ID": {mapping: byUser(Sets, "{user}"), name: "ann", want: ": correct it, or use the type text"},
	} {
		t.Run(name, func(t *testing.T) {
			mapper := tt.mapping.compile(sharesRows).Mapper
			item := &rows.Item{Kind: mapper.Kind(), Key: "likes:7", Name: tt.name}

			bad := mapper.Row(item, []any{int64(7)}, make([]any, mapper.Width()))

			require.NotEqual(t, bad, nil)
			assert.True(t, strings.HasSuffix(bad.Reason, tt.want), bad.Reason)
		})
	}
}
