package flush_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A hostile is a line of testdata/hostile.txt.
type hostile struct {
	line   int
	kind   string // the type, after "key:" or "member:" if the value is not in a column
	value  string
	want   string // the value in the database
	parked string // a part of the reason, if the key is parked
}

func readHostile(t *testing.T) []hostile {
	t.Helper()
	f, err := os.Open("testdata/hostile.txt")
	require.NoError(t, err)
	defer func() { _ = f.Close() }()
	var list []hostile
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
			require.NoError(t, err, n)
			h.line, h.kind = n, kind
			list = append(list, h)
		}
	}
	require.NoError(t, lines.Err())
	return list
}

func parseHostile(line string) (h hostile, err error) {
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
	m := flush.Mapping{Keys: kind + "={k*}", Table: hostileTable(kind), Create: true,
		Key: []flush.Column{{Name: "k", Type: flush.Int64}}, Columns: []flush.Column{{Name: "v", Type: flush.Type(kind)}}}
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
func (h *hostile) key() string {
	if strings.HasPrefix(h.kind, "key:") {
		return h.kind + "=" + h.value
	}
	return fmt.Sprint(h.kind, "=", h.line)
}

// TestHostileValues: all databases store the same for any value on Redis, and a parked key does not hold
// up the others.
func TestHostileValues(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	list := slices.DeleteFunc(readHostile(t), func(h hostile) bool { return testing.Short() && len(h.value) > 1<<20 })
	var mappings []flush.Mapping
	good := 0
	for i := range list {
		if i == 0 || list[i-1].kind != list[i].kind {
			mappings = append(mappings, hostileMapping(list[i].kind))
		}
		if list[i].parked == "" {
			good++
		}
	}
	storetest.ForDatabases(t, append(slices.Clone(storetest.Kinds), storetest.Variants[0]), func(t *testing.T, database storetest.Database) {
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), mappings...)
		env.Config.MaxParked = 1
		env.DoInTransaction(func(p redis.Pipeliner) {
			for i := range list {
				h := &list[i]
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
		env.AssertStats(passUntilFree(env, s), flush.Stats{Keys: len(list), Upserts: good, Parked: len(list) - good})
		env.AssertDirtyAndParked(0, len(list)-good)
		compareHostile(env, list)

		// Verify reads back the values that were written.
		found, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})
		require.NoError(t, err)
		same := 0
		for _, v := range found {
			same += v.Same
			assert.LessOrEqual(t, v.Differ+v.Orphans+v.Pending+v.Unreadable, 0, v)
		}
		assert.Equal(t, same, good)

		// Some values are written in the same way as others. Each key of such a pair is deleted alone.
		deleted := make(map[int]bool)
		for i := 0; i < len(list); i += 2 {
			if strings.HasPrefix(list[i].kind, "key:") && list[i].parked == "" {
				deleted[list[i].line] = true
				env.DeleteMarked(list[i].key())
			}
		}
		env.RunPassWith(s)
		left := slices.DeleteFunc(slices.Clone(list), func(h hostile) bool { return !strings.HasPrefix(h.kind, "key:") || deleted[h.line] })
		compareHostile(env, left)
	})
}

// compareHostile compares all tables with all lines.
func compareHostile(env *flushtest.Env, list []hostile) {
	env.T.Helper()
	have := make(map[string]map[int64]string)
	for i := range list {
		h := &list[i]
		if have[h.kind] == nil {
			have[h.kind] = hostileRows(env, h.kind)
		}
		rows := have[h.kind]
		got, there := rows[int64(h.line)]
		delete(rows, int64(h.line))
		switch {
		case h.parked != "":
			p := env.GetParked(h.key())
			if there || !strings.Contains(p.Reason, h.parked) || p.Column != "v" || p.Table != hostileTable(h.kind) || p.Attempts != 1 {
				env.T.Errorf("line %d: %.100q: is in the database: %v; parked as %+v; want %q", h.line, h.value, there, p, h.parked)
			}
		case !there || got != h.want:
			env.T.Errorf("line %d: %.100q: is in the database: %v, as %.100q; want %.100q", h.line, h.value, there, got, h.want)
		}
	}
	for kind, rows := range have {
		for line := range rows {
			env.T.Errorf("%s: line %d has a row, and should have none", kind, line)
		}
	}
}

// hostileRows reads a table, by line.
func hostileRows(env *flushtest.Env, kind string) map[int64]string {
	env.T.Helper()
	rows, err := env.DB.QueryContext(env.T.Context(), "SELECT k, v FROM "+hostileTable(kind))
	require.NoError(env.T, err)
	defer func() { _ = rows.Close() }()
	_, typ, _ := strings.Cut(":"+strings.TrimPrefix(strings.TrimPrefix(kind, "key:"), "member:"), ":")
	found := make(map[int64]string)
	for rows.Next() {
		var k int64
		var v any
		require.NoError(env.T, rows.Scan(&k, &v))
		if _, twice := found[k]; twice {
			env.T.Errorf("%s: line %d is there twice", kind, k)
		}
		found[k] = plain(env.T, typ, v)
	}
	require.NoError(env.T, rows.Err())
	return found
}

// plain writes a value of a database as testdata/hostile.txt does. It does not use the product's code
// for reading.
func plain(t *testing.T, typ string, v any) string {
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

// passUntilFree is PassOf for large values. On a busy machine, MySQL can take so long to lock their rows that the
// flush takes the rows for busy, and leaves them to a later pass.
func passUntilFree(env *flushtest.Env, s *flush.Session) (total flush.Stats) {
	env.T.Helper()
	redistest.WaitFor(env.T, "no row is busy", func() bool {
		stats, err := s.Pass(env.T.Context())
		if err != nil && !errors.Is(err, dialect.ErrBusy) {
			env.T.Fatal(err)
		}
		total.Add(stats)
		return err == nil
	})
	return total
}

// TestTooLarge: a value that is larger than a packet of the server parks only its own key.
func TestTooLarge(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "the tests with many megabytes")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, tooLarge, hostileMapping("bytes"))
}

func tooLarge(t *testing.T, env *flushtest.Env) {
	env.SetMarked("bytes=0", "v", "x")
	env.SetMarked("bytes=2", "v", strings.Repeat("x", 17<<20))
	s := env.NewSession()
	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Parked: 1})
	env.AssertRows("SELECT k FROM v_bytes ORDER BY k", "0")
	p := env.GetParked("bytes=2")
	assert.Contains(t, p.Reason, "max_allowed_packet")
	assert.LessOrEqual(t, len(p.Reason), 1000)
	env.AssertDirtyAndParked(0, 1)
}
