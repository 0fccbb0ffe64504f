package dialect

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// parseArray reads an array like PostgreSQL; nil stands for NULL.
func parseArray(t *testing.T, s string) []*string {
	t.Helper()
	if len(s) < 2 || s[0] != '{' || s[len(s)-1] != '}' {
		t.Fatalf("got %s, want an array in braces", s)
	}

	s = s[1 : len(s)-1]
	var out []*string
	for s != "" {
		var b strings.Builder
		quoted := s[0] == '"'
		if quoted {
			for s = s[1:]; s[0] != '"'; s = s[1:] {
				if s[0] == '\\' {
					s = s[1:]
				}
				b.WriteByte(s[0])
			}
			s = s[1:]
		} else {
			bare, _, _ := strings.Cut(s, ",")
			b.WriteString(bare)
			s = s[len(bare):]
		}
		text := b.String()
		switch {
		case !quoted && text == "NULL":
			out = append(out, nil)
		case !quoted && strings.ContainsAny(text, `{}"\ `) || !quoted && text == "":
			t.Fatalf("got a bare %q, want it quoted", text)
		default:
			out = append(out, &text)
		}
		if s != "" {
			require.Equal(t, s[:1], ",", s)
			s = s[1:]
		}
	}
	return out
}

// No value can break out of its array element.
func TestArraysRoundTripHostileValues(t *testing.T) {
	hostile := []string{`"`, `\`, `,`, `{`, `}`, "NULL", "null", " ", "", "'", `\x`, "\n", "é", "😀", `\"`, `","`, "x"}
	columns := []Column{{Name: "t", Type: value.Type{Kind: value.Text}}, {Name: "b", Type: value.Type{Kind: value.Bytes}}}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		rows := make([][]any, 1+random.IntN(5))
		for i := range rows {
			var text strings.Builder
			for range random.IntN(4) {
				text.WriteString(hostile[random.IntN(len(hostile))])
			}
			rows[i] = []any{text.String(), []byte(text.String())}
			if random.IntN(5) == 0 {
				rows[i] = []any{nil, nil}
			}
		}

		args, err := encodeArrays(columns, rows)
		require.NoError(t, err)

		texts, bytes := parseArray(t, args[0].(string)), parseArray(t, args[1].(string))
		require.Len(t, texts, len(rows), args[0])
		require.Len(t, bytes, len(rows), args[1])
		for i, row := range rows {
			if row[0] == nil {
				require.Equal(t, texts[i], nil)
				require.Equal(t, bytes[i], nil)
				continue
			}
			want := row[0].(string)
			require.Equal(t, *texts[i], want)
			require.Equal(t, *bytes[i], `\x`+hex.EncodeToString([]byte(want)))
		}
	}
}

func TestPlanCacheIsBounded(t *testing.T) {
	db, err := New(sqlfence.MySQL)
	require.NoError(t, err)

	for i := range maxPlans + 1 {
		key := []Column{{Name: "k", Type: value.Type{Kind: value.Int64}}}
		table := &Table{Name: fmt.Sprint("t", i), Key: key, PKPrefixWidth: 1}
		require.NotEqual(t, db.CreateTable(table), "", "no statement")
		require.LessOrEqual(t, len(db.plans), maxPlans)
	}
}

func TestPlanCacheHoldsTablesOfLargestJob(t *testing.T) {
	const tables = 2 * 2000 // a mapping has a second Table for its primary key
	db, err := New(sqlfence.MySQL)
	require.NoError(t, err)

	key := []Column{{Name: "k", Type: value.Type{Kind: value.Int64}}}
	for range tables {
		_, err := db.cachedPlan(&Table{Name: "t", Key: key, PKPrefixWidth: 1})
		require.NoError(t, err)
	}

	require.Equal(t, len(db.plans), tables)
}

func TestArraysDoNotAllocatePerRow(t *testing.T) {
	columns := []Column{
		{Type: value.Type{Kind: value.Int64}}, {Type: value.Type{Kind: value.Text}}, {Type: value.Type{Kind: value.Bool}},
	}
	var rows [][]any
	for i := range 500 {
		rows = append(rows, []any{int64(i), "some text", true})
	}

	allocs := testing.AllocsPerRun(10, func() { _, _ = encodeArrays(columns, rows) })
	assert.LessOrEqual(t, allocs, 40)
}

// String makes failure messages readable.
func (c Class) String() string {
	names := map[Class]string{BadRow: "bad row", BadReference: "bad reference", BadSchema: "bad schema", Unclear: "unclear"}
	return cmp.Or(names[c], "transient")
}
