package flush

import (
	"cmp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // the machine may have no zones

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	javaText   = "\xac\xed\x00\x05t\x00\x01n"
	pickleText = "\x80\x02X\x01\x00\x00\x00nq\x00."
)

// wantCells compares a row with want, or the reason why there is none with what follows an exclamation mark.
func wantCells(t *testing.T, input any, row []any, bad *rows.BadValue, want string) {
	t.Helper()
	var cells []string
	for _, cell := range row {
		cells = append(cells, value.Show(cell))
	}
	reason, isParked := strings.CutPrefix(want, "!")
	if isParked != (bad != nil) || (isParked && !strings.Contains(bad.Reason, reason)) || (!isParked && strings.Join(cells, " ") != want) {
		t.Errorf("%q: got %s, %v; want %s", input, cells, bad, want)
	}
}

// The notations are those of https://github.com/redisson/redisson/issues/146 and /754, and of
// https://github.com/alibaba/fastjson/issues/3725.
func TestValuesAsTheyAre(t *testing.T) {
	const hint, java, pickle = "!quoted: true", "!Java serialization", "!Python pickle"
	number, berlin := Column{Type: Int64}, Column{Type: Timestamp, Zone: "Europe/Berlin"}
	for _, c := range []struct {
		source                       Source
		column                       Column
		text                         string
		inMirror, inUpdate, isQuoted string // "" repeats the result before
	}{
		{Strings, number, `"5"`, hint, "5", ""},
		{Strings, number, `["java.lang.Long",5]`, hint, "5", ""},
		{Strings, number, `-5L`, hint, "-5", ""},
		{Strings, number, `5B`, hint, "", "5"},
		{Strings, number, `["a",5]`, "!not a 64", "", ""},
		{Strings, number, `["a.B",5,6]`, "!not a 64", "", ""},
		{Strings, number, `null`, "!nulls", "", "NULL"},
		{Strings, Column{Type: Float64}, `1.5D`, hint, "1.5", ""},
		{Strings, Column{Type: Bool}, `"true"`, hint, "true", ""},
		{Strings, Column{Type: UUID}, strings.Repeat("1", 31) + "D", `"11111111-1111-1111-1111-11111111111d"`, "", ""},
		{Strings, Column{Type: Text}, `"5L"`, `"\"5L\""`, "", `"5L"`},
		{Strings, Column{Type: Text}, `"a" "b"`, `"\"a\" \"b\""`, "", ""},
		{Strings, Column{Type: JSON}, `"[1]"`, `"\"[1]\""`, "", `"[1]"`},
		{Strings, Column{Type: JSON}, `Set[1L,"2L"]`, hint, `"[1,\"2L\"]"`, ""},
		{Strings, Column{Type: JSON}, `[1L2]`, "!not JSON", "", ""},
		{Strings, Column{Type: Date}, `20261225`, "!date(yyyymmdd)", `"2026-12-25"`, ""},
		{Strings, Column{Type: Date}, `20260230`, "!not a date", "", ""},
		{Strings, Column{Type: Date}, `2026/12/25`, "!not a date", `"2026-12-25"`, ""},
		{Strings, Column{Type: Timestamp}, `2026-12-25T18:00[Asia/Shanghai]`, "!zone:", "2026-12-25T10:00:00Z", ""},
		{Strings, Column{Type: Timestamp}, `2026-12-25 18:00 EST`, "!not a timestamp", "", ""},
		{Strings, berlin, `2026-03-29 02:30`, "2026-03-29T01:30:00Z", "", ""}, // skipped
		{Strings, berlin, `2026-03-29 03:00`, "2026-03-29T01:00:00Z", "", ""},
		{Strings, berlin, `2026-10-25 02:30`, "2026-10-25T00:30:00Z", "", ""}, // repeated
		{Strings, berlin, `2026-10-25 03:00`, "2026-10-25T02:00:00Z", "", ""},
		{Strings, berlin, `2026-03-08 02:30 America/New_York`, "2026-03-08T07:30:00Z", "", ""},
		{Strings, berlin, `"2026-10-25 03:00Z"`, "2026-10-25T03:00:00Z", "", ""},
		{Strings, Column{Type: Text, Replace: true}, javaText, java, "", ""},
		{Strings, Column{Type: Text, Replace: true}, pickleText, pickle, "", ""},
		{Strings, number, "I5\n.", pickle, "", ""},
		{Strings, Column{Type: Bytes}, javaText, `"\xac\xed\x00\x05t\x00\x01n"`, "", ""},
		{Documents, number, javaText, java, "", ""},
		{Documents, number, `"{\"n\":1}"`, hint, "1", ""},
		{Documents, number, `["a.B",{"n":1L}]`, hint, "1", ""},
		{Documents, number, `{"other":1}`, "NULL", "", ""},
		{Documents, Column{Type: Int64, Field: "1.n"}, `["a.B",{"n":1}]`, "1", "", ""},
		{Documents, Column{Type: Int64, Field: "a.n"}, `{"a":"{\"n\":1}"}`, hint, "1", ""},
		{Documents, Column{Type: Text}, `{"n":"null"}`, `"null"`, "", ""},
	} {
		c.column.Name = "n"
		want := ""
		for i, result := range []string{c.inMirror, c.inUpdate, c.isQuoted} {
			m := Mapping{Keys: "{id}", Source: c.source, Key: []Column{{Name: "id", Type: Text}}, Columns: []Column{c.column}, Write: []Write{"", Update, ""}[i], Quoted: i == 2}
			row, bad := valuesOf(m.compile(false).Mapper, &rows.Value{Type: rows.String, Texts: []string{c.text}})
			want = cmp.Or(result, want)
			wantCells(t, c.text, row, bad, want)
		}
	}
}

func TestRowsOfItems(t *testing.T) {
	id, n, constant := Column{Name: "id", Type: Int64}, Column{Name: "n", Type: Int64}, Column{Name: "c", Type: Int64, Default: pointerTo("9")}
	one, hour := Column{Name: "c", Type: Int64, Constant: pointerTo("1")}, Column{Name: "at", Type: Timestamp}
	ref := Column{Name: "ref", Type: Int64, Nulls: []string{"None", "n.a."}}
	each := func(source Source, name, pattern string, columns ...Column) Mapping {
		return Mapping{Keys: "k", Source: source, Each: &Each{Name: name, Value: pattern}, Key: columns[:1], Columns: columns[1:]}
	}
	hash := Mapping{Keys: "k", Key: []Column{id}, Columns: []Column{n}}
	quoted := hash
	quoted.Quoted = true
	for _, c := range []struct {
		mapping     Mapping
		texts, want string
	}{
		{each(Hashes, "{id}", "", id, n), `["java.lang.Long",7] "5"`, "7 5"},
		{each(Hashes, "{id}", "", id, n), `"1e3" 5`, "!not a plain integer"},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:None 5`, "7 NULL 5"},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:n.a. 5`, "7 NULL 5"},
		{each(Hashes, "{id}:{ref}", "", id, ref, n), `7:1e3 5`, "!not a plain integer"},
		{each(Hashes, "{id}", "", id, n), `12F 5`, "!not a 64"},
		{each(Hashes, "{id}", "", id, n), javaText + " 5", "!Java serialization"},
		{each(Hashes, `"{id}"`, "", id, n), `"7" 5`, "7 5"},
		{each(Hashes, "p{id}", "", id, n), pickleText + " 5", "!Python pickle"},
		{each(Hashes, "p{id}", "", id, n), `p7L 5`, "!not a 64"},
		{each(Hashes, "{a}:{id}", "{n}:{b}", Column{Name: "a", Type: Text}, n, constant), `"x:7" "5:1:2"`, `"x" 5 9`},
		{each(Hashes, "{id}", "", id, constant, n), "7 5", "7 9 5"},
		{each(Hashes, "{id}", "", id, one), "7 5", "7 1"},
		{each(Hashes, "{id}", EachJSON, id, one, n), `7 {"c":3,"n":5}`, "7 1 5"},
		{each(Hashes, "{at}", "", hour, n), "2026010215 5", "2026-01-02T15:00:00Z 5"},
		{each(Hashes, "{at}", "", hour, n), "2026-01-02T15 5", "2026-01-02T15:00:00Z 5"},
		{each(Hashes, "{at}", "", hour, n), "1801010215 5", "!timestamp(s)"},
		{each(Hashes, "{id}", "", id, hour), "7 2026010215", "!timestamp(s)"},
		{Mapping{Keys: "k", Take: true, Key: hash.Key, Columns: hash.Columns}, "id 7 n 5 likes 2", `!"likes", which the mapping no longer has`},
		{each(Sets, "{id}", "", id, constant), "7", "7 9"},
		{each(SortedSets, "{id}", "", id, n), "7 5", "7 5"},
		{each(Hashes, "{id}", EachJSON, id, n), `7 {"m":1}`, "!none of the paths n"},
		{each(Hashes, "{id}", EachJSON, id, n), `7 {"n":null}`, "7 NULL"},
		{each(Hashes, "{id}", EachJSON, id, Column{Name: "value", Type: JSON}), `7 [1]`, `7 "[1]"`},
		{each(Hashes, "{id}", EachJSON, id, Column{Name: "value", Type: JSON}), `7 {"value":2}`, `7 "2"`},
		{hash, `id 7 "n" 5`, "!quoted: true"},
		{hash, pickleText + " 5", "!Python pickle"},
		{hash, `id 7 n`, "!not a list of fields"},
		{hash, `n 5`, "!missing"},
		{quoted, `id "7" "n" 5`, "7 5"},
		{quoted, `id 7 "n" 5 n 6`, "!both with and without"},
	} {
		m, err := c.mapping.newMapper(false)
		require.NoError(t, err)
		row := make([]any, 1+len(c.mapping.Columns))
		wantCells(t, c.texts, row, m.Row(&rows.AppendItems(nil, m.Kind(), "k", strings.Split(c.texts, " "))[0], nil, row), c.want)
	}
	m, _ := quoted.newMapper(false)
	if fields, finding := m.TakenFields(); strings.Join(fields, " ") != `id "id" n "n"` || finding != 2 {
		t.Errorf("it takes %s, of which %d find the row", fields, finding)
	}
}

func TestLoadKeepsLocalTimesAndCompactDates(t *testing.T) {
	m := (&Mapping{Keys: "k:{day}", Key: []Column{{Name: "day", Type: "date(yyyymmdd)"}}, Columns: []Column{{Name: "at", Type: Timestamp, Zone: "Asia/Shanghai"}}}).compile(false).Mapper
	row := []any{"2026-12-25", time.Date(2026, 12, 25, 10, 0, 0, 0, time.UTC)}
	v, err := m.EncodeValue([][]any{row})
	require.NoError(t, err)
	wantCells(t, row, []any{m.KeyName(row[:1]), v.Texts[0]}, nil, `"k:20261225" "2026-12-25T18:00:00+08:00"`)
	key, bad := m.ParentKey([]string{"2026-12-25"})
	wantCells(t, "a second spelling", key, bad, `!written "20261225"`)
}

func TestAdviceFitsTheColumn(t *testing.T) {
	m, _ := (&Mapping{Keys: "k", Take: true, Key: []Column{{Name: "id", Type: Int64}}, Columns: []Column{{Name: "n", Type: Int64, Merge: Add}}}).newMapper(false)
	for fields, want := range map[string]string{"id null n 1": ": write a value", "n 1": "correct the field in the mapping", "id 7 n x": ": correct it"} {
		if bad := m.Row(&rows.Item{Kind: rows.Hash, Key: "k", Fields: strings.Fields(fields)}, nil, make([]any, 2)); bad == nil || !strings.HasSuffix(bad.Reason, want) {
			t.Errorf("%s: %v", fields, bad)
		}
	}
}

func TestDefaultNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := Mapping{Keys: "{id}", Table: "t", Key: []Column{{Name: "id", Type: Text}}, Columns: []Column{
			{Name: "given", Type: Date, Default: pointerTo(Now)}, {Name: "at", Type: "timestamp(s)", Default: pointerTo(Now)},
			{Name: "day", Type: Date, Default: pointerTo(Now), Zone: "America/New_York"}, {Name: "word", Type: Text, Default: pointerTo(Now)},
		}}
		require.NoError(t, m.Check())
		mapper := m.compile(false).Mapper
		time.Sleep(time.Hour + time.Nanosecond)
		row, bad := valuesOf(mapper, &rows.Value{Type: rows.Hash, Texts: []string{"2026-01-02", "", "", ""}, Missing: []bool{false, true, true, true}})
		wantCells(t, Now, row, bad, `"2026-01-02" 2000-01-01T01:00:00Z "1999-12-31" "now"`)
	})
}

func pointerTo[T any](v T) *T { return &v }

// valuesOf returns the cells after the key, for a mapping whose key has one part.
func valuesOf(m *rows.Mapper, v *rows.Value) ([]any, *rows.BadValue) {
	row := make([]any, m.Width())
	it, _ := m.ValueItem("k", v)
	return row[1:], m.Row(&it, []any{"k"}, row)
}

// Released files have both meanings, so the description has to say which one a column gets.
func TestPartAndFieldWithOneName(t *testing.T) {
	for _, c := range []struct {
		isTaken             bool
		read, origin, cells string
	}{
		{false, "id inside n 1", "field id, not the key part {id}", `"7" "inside"`},
		{true, "n 1", "key part {id}, not a field of the value", `"7" "7"`},
	} {
		m := Mapping{Keys: "p:{id}", Table: "p", Take: c.isTaken, Key: []Column{{Name: "id", Type: Text}},
			Columns: []Column{{Name: "other", Field: "id", Type: Text}, {Name: "n", Type: Int64}}}
		descriptions, err := Describe([]Mapping{m})
		require.NoError(t, err, c.isTaken)
		require.Equal(t, descriptions[0].Origins["other"], c.origin, c.isTaken)
		mapper, row := m.compile(false).Mapper, make([]any, 3)
		parent, _ := mapper.ParentKey([]string{"7"})
		bad := mapper.Row(&rows.Item{Kind: rows.Hash, Key: "p:7", Fields: strings.Fields(c.read)}, parent, row)
		wantCells(t, c.origin, row[:2], bad, c.cells)
	}
}
