package flush_test

import (
	"bufio"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A hostileCase is a line of testdata/hostile.txt.
type hostileCase struct {
	line   int
	kind   string // the type, after "key:" or "member:" if the value is not in a column
	value  string
	want   string // the value in the database
	parked string // a part of the reason, if the key is parked
}

func readHostile(t *testing.T) []hostileCase {
	t.Helper()
	f, err := os.Open("testdata/hostile.txt")
	require.NoError(t, err)
	defer func() { _ = f.Close() }()

	var cases []hostileCase
	kind := ""
	lines := bufio.NewScanner(f)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			kind = strings.Trim(line, "[]")
		default:
			h, err := parseHostile(line)
			require.NoError(t, err, "line", n)
			h.line, h.kind = n, kind
			cases = append(cases, h)
		}
	}
	require.NoError(t, lines.Err())
	return cases
}

func parseHostile(line string) (h hostileCase, err error) {
	quoted, err := strconv.QuotedPrefix(line)
	if err != nil {
		return h, err
	}
	if h.value, err = strconv.Unquote(quoted); err != nil {
		return h, err
	}

	times, rest, _ := strings.Cut(line[len(quoted):], " ")
	if digits, repeated := strings.CutPrefix(times, "*"); repeated {
		n, err := strconv.Atoi(digits)
		if err != nil {
			return h, err
		}
		h.value = strings.Repeat(h.value, n)
	}

	rest = strings.TrimSpace(rest)
	switch {
	case rest == "=":
		h.want = h.value
	case strings.HasPrefix(rest, "= "):
		h.want, err = strconv.Unquote(strings.TrimSpace(rest[2:]))
	case strings.HasPrefix(rest, "! "):
		h.parked, err = strconv.Unquote(strings.TrimSpace(rest[2:]))
	default:
		err = fmt.Errorf("neither = nor !: %q", rest)
	}
	return h, err
}

// hostileTable is the name of the table for values of a kind.
func hostileTable(kind string) string {
	return "v_" + strings.Map(func(r rune) rune {
		if strings.ContainsRune("(),:", r) {
			return '_'
		}
		return r
	}, kind)
}

// hostileMapping maps values of a kind to a column, a key or elements.
func hostileMapping(kind string) flush.Mapping {
	m := flush.Mapping{
		Keys: kind + "={k*}", Table: hostileTable(kind), Create: true,
		Key:     []flush.Column{{Name: "k", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "v", Type: flush.Type(kind)}},
	}
	if typ, ok := strings.CutPrefix(kind, "key:"); ok {
		m.Key = []flush.Column{{Name: "v", Field: "k", Type: flush.Type(typ)}}
		m.Columns = []flush.Column{{Name: "k", Type: flush.Int64}}
	}
	if typ, ok := strings.CutPrefix(kind, "member:"); ok {
		m.Source = flush.Sets
		m.Columns = []flush.Column{{Name: "v", Field: "member", Type: flush.Type(typ)}}
	}
	return m
}

// key returns the Redis key with the value.
func (h *hostileCase) key() string {
	if strings.HasPrefix(h.kind, "key:") {
		return h.kind + "=" + h.value
	}
	return fmt.Sprint(h.kind, "=", h.line)
}

// All databases store the same value for any input, and a parked key doesn't block the others.
func TestHostileValuesAreStoredIdenticallyOrParked(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	cases := slices.DeleteFunc(readHostile(t), func(h hostileCase) bool {
		return testing.Short() && len(h.value) > 1<<20
	})
	var mappings []flush.Mapping
	good := 0
	for i := range cases {
		if i == 0 || cases[i-1].kind != cases[i].kind {
			mappings = append(mappings, hostileMapping(cases[i].kind))
		}
		if cases[i].parked == "" {
			good++
		}
	}

	databases := append(slices.Clone(storetest.Kinds), "PostgreSQL behind a pooler", "MariaDB with the binary's settings")
	storetest.ForDatabases(t, databases, func(t *testing.T, database storetest.Database) {
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), mappings...)
		env.Config.MaxParked = 1
		if database.IsMySQL() {
			// The sink keeps its pool with loc=Local, but the checks must read stored times as UTC.
			database.Options = "loc=UTC"
			env.DB = database.Open(t)
		}
		env.DoInTransaction(func(p redis.Pipeliner) {
			for i := range cases {
				h := &cases[i]
				key := h.key()
				switch {
				case strings.HasPrefix(h.kind, "key:"):
					p.HSet(t.Context(), key, "k", h.line)
				case strings.HasPrefix(h.kind, "member:"):
					p.SAdd(t.Context(), key, h.value)
				default:
					p.HSet(t.Context(), key, "v", h.value)
				}
				p.SAdd(t.Context(), env.Keys().Changed, key)
			}
		})

		s := env.NewSession()
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: len(cases), Upserts: good, Parked: len(cases) - good})
		env.AssertDirtyAndParked(0, len(cases)-good)
		assertHostileCases(env, cases)

		// Verify reads back the values that were written.
		found, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})
		require.NoError(t, err)
		same := 0
		for _, v := range found {
			same += v.Same
			assert.Equal(t, v.Differ+v.Orphans+v.Pending+v.Unreadable, 0, v)
		}
		assert.Equal(t, same, good, "keys that Verify finds identical")

		// Some primary keys look alike. Deleting one must not delete the other.
		deleted := make(map[int]bool)
		for i := 0; i < len(cases); i += 2 {
			if strings.HasPrefix(cases[i].kind, "key:") && cases[i].parked == "" {
				deleted[cases[i].line] = true
				env.DeleteMarked(cases[i].key())
			}
		}
		env.RunPassWith(s)
		left := slices.DeleteFunc(slices.Clone(cases), func(h hostileCase) bool {
			return !strings.HasPrefix(h.kind, "key:") || deleted[h.line]
		})
		assertHostileCases(env, left)
	})
}

// assertHostileCases checks that each case is stored or parked as expected, and that there are no other rows.
func assertHostileCases(env *flushtest.Env, cases []hostileCase) {
	env.T.Helper()
	have := make(map[string]map[int64]string)
	for i := range cases {
		h := &cases[i]
		if have[h.kind] == nil {
			have[h.kind] = hostileRows(env, h.kind)
		}
		rows := have[h.kind]
		got, hasRow := rows[int64(h.line)]
		delete(rows, int64(h.line))

		note := fmt.Sprintf("line %d: %.100q", h.line, h.value)
		assert.Equal(env.T, hasRow, h.parked == "", "whether the row exists", note)
		if h.parked != "" {
			parked := env.GetParked(h.key())
			assert.Contains(env.T, parked.Reason, h.parked, note)
			assert.Equal(env.T, parked.Column, "v", note)
			assert.Equal(env.T, parked.Table, hostileTable(h.kind), note)
			assert.Equal(env.T, parked.Attempts, 1, note)
		} else if got != h.want { // the values can be too long to print
			env.T.Errorf("%s: got %.100q, want %.100q", note, got, h.want)
		}
	}

	for kind, rows := range have {
		for line := range rows {
			env.T.Errorf("%s: line %d has a row, and should have none", kind, line)
		}
	}
}

// hostileRows returns a table's values by line number.
func hostileRows(env *flushtest.Env, kind string) map[int64]string {
	env.T.Helper()
	rows, err := env.DB.QueryContext(env.T.Context(), "SELECT k, v FROM "+hostileTable(kind))
	require.NoError(env.T, err)
	defer func() { _ = rows.Close() }()

	typ := strings.TrimPrefix(strings.TrimPrefix(kind, "key:"), "member:")
	found := make(map[int64]string)
	for rows.Next() {
		var k int64
		var v any
		require.NoError(env.T, rows.Scan(&k, &v))
		_, isDuplicate := found[k]
		assert.False(env.T, isDuplicate, "a line must have only one row", kind, k)
		found[k] = formatSQLValue(env.T, typ, v)
	}
	require.NoError(env.T, rows.Err())
	return found
}

// formatSQLValue formats a SQL value as testdata/hostile.txt does, independently of the code under test.
func formatSQLValue(t *testing.T, typ string, v any) string {
	t.Helper()
	if b, ok := v.([]byte); ok {
		v = string(b)
	}
	text, isText := v.(string)
	switch {
	case typ == "float64" && isText: // MariaDB's texts have as many digits as needed
		f, err := strconv.ParseFloat(text, 64)
		require.NoError(t, err)
		v = f
	case strings.HasPrefix(typ, "timestamp") && isText:
		for _, layout := range []string{"2006-01-02T15:04:05.999999Z", "2006-01-02 15:04:05.999999"} {
			if at, err := time.Parse(layout, text); err == nil {
				v = at
			}
		}
	}

	switch v := v.(type) {
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64)
	case bool:
		return map[bool]string{false: "0", true: "1"}[v]
	case time.Time:
		if typ == "date" {
			return v.Format(time.DateOnly)
		}
		return v.UTC().Format("2006-01-02T15:04:05.000000Z")
	}
	return fmt.Sprint(v)
}

func TestValueLargerThanPacketParksOnlyItsKey(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the tests with many megabytes")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, testOversizedValue, hostileMapping("bytes"))
}

func testOversizedValue(t *testing.T, env *flushtest.Env) {
	const maxAllowedPacket = 16 << 20
	env.SetMarked("bytes=0", "v", "x")
	env.SetMarked("bytes=2", "v", strings.Repeat("x", 2*maxAllowedPacket))
	s := env.NewSession()

	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})

	env.AssertRows("SELECT k FROM v_bytes ORDER BY k", "0")
	p := env.GetParked("bytes=2")
	assert.Contains(t, p.Reason, "max_allowed_packet")
	assert.LessOrEqual(t, len(p.Reason), 1000)
	env.AssertDirtyAndParked(0, 1)
}
