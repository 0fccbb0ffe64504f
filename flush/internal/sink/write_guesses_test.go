package sink_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// flushtest.ForDatabases puts the databases in the time zone +05:45.

func statementMapping(sql string, values ...string) flush.Mapping {
	return flush.Mapping{
		Name: "edit", Keys: "edit:{id}", Take: true, NoRow: flush.NoRowDrop, Values: flushtest.Columns(values...), SQL: []string{sql},
	}
}

// PostgreSQL ignores NULL in GREATEST, in concat and next to an array, but not in other concatenations:
// https://www.postgresql.org/docs/current/functions-conditional.html#FUNCTIONS-GREATEST-LEAST
// https://dev.mysql.com/doc/refman/8.4/en/comparison-operators.html#function_greatest
func TestMissingFieldMustNotClearAColumn(t *testing.T) {
	t.Parallel()
	isRejected := map[sqlfence.Dialect]map[string]bool{
		sqlfence.Postgres: {"s = greatest(s, :s)": false, "s = concat(s, :s)": false, "s = s || :s": true, "tags = tags || :s::text": false},
		sqlfence.MariaDB:  {"s = greatest(s, :s)": true, "s = concat(s, :s)": true, "s = concat_ws('', s, :s)": false},
		sqlfence.SQLite:   {"s = s || :s": true, "s = coalesce(s || :s, s)": false},
	}
	flushtest.ForDatabases(t, storetest.Kinds, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE note (id bigint PRIMARY KEY, s text, n bigint)")
		if env.Database.Kind == sqlfence.Postgres {
			env.Exec("ALTER TABLE note ADD tags text[]")
		}
		for assignment, want := range isRejected[env.Database.Kind] {
			t.Run(assignment, func(t *testing.T) {
				m := statementMapping("UPDATE note SET n = coalesce(:n, n), "+assignment+" WHERE id = :id", "id int64", "s text", "n int64")
				m.NoRow = flush.NoRowDrop

				err := env.WithMappings(m).Sink.CheckMappings(t.Context())

				if want {
					assert.ErrorContains(t, err, ":s can be NULL")
				} else {
					assert.NoError(t, err)
				}
			})
		}
	})
}

func TestEntryThatWouldClearATotalIsParked(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		source   flush.Source
		command  []any
		fallback *string
		wantRow  string
		parked   int
	}{
		"JSON":                {source: flush.Lists, command: []any{"RPUSH", "q", `{"id":1,"a":1}`}, wantRow: "10", parked: 1},
		"JSON null":           {source: flush.Lists, command: []any{"RPUSH", "q", `{"id":1,"a":1,"b":null}`}, wantRow: "10", parked: 1},
		"stream":              {source: flush.Streams, command: []any{"XADD", "q", "*", "u", "1", "a", "1"}, wantRow: "10", parked: 1},
		"plain assignment":    {source: flush.Lists, command: []any{"RPUSH", "q", `{"id":1,"b":1}`}, wantRow: "11"},
		"null with a default": {source: flush.Lists, command: []any{"RPUSH", "q", `{"id":1,"b":null}`}, fallback: new("2"), wantRow: "12"},
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"SQLite"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE total (id bigint PRIMARY KEY, a bigint, b bigint)", "INSERT INTO total VALUES (1, 10, 10)")
				m := statementMapping("UPDATE total SET a = :a, b = b + :b WHERE id = :id", "id int64", "a int64", "b int64")
				m.Keys = "q"
				m.Source = tt.source
				m.Values[2].Default = tt.fallback
				if tt.source == flush.Lists {
					m.Each = &flush.Each{Value: flush.EachJSON, Oldest: flush.Left}
				} else {
					m.Values[0].Field = "u"
				}
				env.EditMappings(m)
				env.Do(tt.command...)

				env.RunPass()

				parked := env.AllParked()
				assert.Len(t, parked, tt.parked)
				for _, p := range parked {
					assert.Contains(t, p.Reason, "default: 0")
				}
				env.AssertRows("SELECT b FROM total", tt.wantRow)
			})
		})
	}
}

func TestClockMustNotChangeTheZoneOfATruncation(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE monthly (id bigint, month date, updated_at timestamptz)")
		for values, isRejected := range map[string]bool{
			"date_trunc('month', :at), now()":                                 true,
			"to_char(:at, 'YYYY-MM-01')::date, CURRENT_TIMESTAMP":             true,
			"date_trunc('month', :at), NULL":                                  false,
			"date_trunc('month', (:at AT TIME ZONE 'Asia/Kathmandu')), now()": false,
			"date_trunc('month', :at::timestamptz), now()":                    false,
			"date_trunc('month', now()), :at":                                 false,
		} {
			t.Run(values, func(t *testing.T) {
				m := statementMapping("INSERT INTO monthly VALUES (:id, "+values+")", "id int64", "at timestamp")

				err := env.WithMappings(m).Sink.CheckMappings(t.Context())

				if isRejected {
					assert.ErrorContains(t, err, "(:at AT TIME ZONE 'Asia/Kathmandu')")
				} else {
					assert.NoError(t, err)
				}
			})
		}
	})
}

// The results follow https://www.postgresql.org/docs/current/functions-datetime.html#FUNCTIONS-DATETIME-TRUNC.
func TestRoundingAlongsideTheClock(t *testing.T) {
	t.Parallel()
	const advice = "date_trunc('day', :at, 'Asia/Kathmandu') for a timestamptz column, or as in (:at AT TIME ZONE 'Asia/Kathmandu')"
	for _, tt := range []struct{ column, value, want, wantErr string }{
		{column: "timestamptz", value: "date_trunc('minute', :at)", want: "2027-01-31 20:20:00+00"},
		{column: "timestamptz", value: "date_bin('15 minutes', :at, '2000-01-01')", want: "2027-01-31 20:15:00+00"},
		{column: "timestamptz", value: "date_trunc('hour', :at)", wantErr: advice},
		{column: "timestamp", value: "date_trunc('minute', :at)", wantErr: advice},
		{column: "date", value: "date_bin('1 day', :at + interval '1 hour', '2000-01-01')", wantErr: "00:00 Asia/Kathmandu')"},
		{column: "date", value: "date_bin('1 day', :at, '2000-01-01')", wantErr: "the origin of date_bin has none"},

		{column: "timestamptz", value: "date_trunc('day', :at, 'Asia/Kathmandu')", want: "2027-01-31 18:15:00+00"},
		{column: "timestamptz", value: "date_trunc('day', :at, 'UTC')", want: "2027-01-31 00:00:00+00"},
		{column: "timestamptz", value: "date_bin('1 day', :at, '2000-01-01 00:00 Asia/Kathmandu')", want: "2027-01-31 18:15:00+00"},
		{column: "timestamp", value: "date_trunc('day', (:at AT TIME ZONE 'Asia/Kathmandu'))", want: "2027-02-01 00:00:00"},
		{column: "timestamp", value: "date_trunc('day', (:at AT TIME ZONE 'UTC'))", want: "2027-01-31 00:00:00"},
		{column: "date", value: "date_trunc('day', (:at AT TIME ZONE 'Asia/Kathmandu'))", want: "2027-02-01"},
		{column: "date", value: "date_bin('1 day', (:at AT TIME ZONE 'UTC'), '2000-01-01')", want: "2027-01-31"},
	} {
		t.Run(tt.column+" "+tt.value, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				if strings.Contains(tt.value, "date_bin") && storetest.PostgresMajor(t, env.DB) < 14 {
					t.Skip("date_bin needs PostgreSQL 14: https://www.postgresql.org/docs/14/release-14.html")
				}
				env.Exec("CREATE TABLE usage (id bigint, at " + tt.column + ", updated_at timestamptz)")
				m := statementMapping("INSERT INTO usage VALUES (:id, "+tt.value+", now())", "id int64", "at timestamp")

				err := env.WithMappings(m).Sink.CheckMappings(t.Context())

				if tt.wantErr != "" {
					assert.ErrorContains(t, err, tt.wantErr)
					return
				}
				require.NoError(t, err)
				env.EditMappings(m)
				env.SetMarked("edit:1", "at", "2027-01-31T20:20:30Z")
				env.PassUntilIdle(env.NewSession())
				env.AssertRows("SELECT count(*) FROM usage WHERE at = '"+tt.want+"'", "1")
			})
		})
	}
}

func TestTimeWithoutOffsetIsParkedForAColumnWithAZone(t *testing.T) {
	t.Parallel()
	into := func(table, zone string) flush.Mapping {
		return flush.Mapping{
			Keys: "edit:{id}", Table: table, Write: flush.Upsert,
			Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "at", Type: flush.Timestamp, Zone: zone}},
		}
	}
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		parked  int
	}{
		"table":            {mapping: into("seen", ""), parked: 1},
		"versioned mirror": {mapping: into("versioned", ""), parked: 1},
		"plain mirror": {
			mapping: flush.Mapping{
				Keys: "edit:{id}", Table: "versioned", Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("at timestamp"),
			},
			parked: 1,
		},
		"sql":         {mapping: statementMapping("INSERT INTO seen VALUES (:id, :at)", "id int64", "at timestamp"), parked: 1},
		"stated zone": {mapping: into("seen", "UTC")},
		"text column": {mapping: into("labeled", "")},
	} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL", "MariaDB"}, func(t *testing.T, env *flushtest.Env) {
				zoned := "timestamptz"
				if env.Database.IsMySQL() {
					zoned = "TIMESTAMP NULL"
				}
				env.Exec("CREATE TABLE seen (id bigint PRIMARY KEY, at "+zoned+")",
					"CREATE TABLE versioned (id bigint PRIMARY KEY, at "+zoned+flushtest.VersionColumn,
					"CREATE TABLE labeled (id bigint PRIMARY KEY, at text)")
				env.EditMappings(tt.mapping)
				env.SetMarked("edit:1", "at", "2027-01-02 09:30:00")
				env.SetMarked("edit:2", "at", "2027-01-02 09:30:00Z")

				env.PassUntilIdle(env.NewSession())

				parked := env.AllParked()
				assert.Len(t, parked, tt.parked)
				for _, p := range parked {
					assert.Equal(t, p.Key, "edit:1")
					assert.Contains(t, p.Reason, "zone: UTC")
				}
				env.AssertRows("SELECT count(*) FROM (SELECT id FROM seen UNION SELECT id FROM versioned UNION SELECT id FROM labeled) t",
					fmt.Sprint(2-tt.parked))
			})
		})
	}
}

func TestTimesWithoutOffsetAreParkedTogether(t *testing.T) {
	t.Parallel()
	for name, take := range map[string]bool{"dirty keys": false, "consumed entries": true} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE seen (id bigint PRIMARY KEY, at timestamptz)")
				env.EditMappings(flush.Mapping{
					Keys: "edit:{id}", Take: take, Table: "seen", Write: flush.Upsert,
					Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("at timestamp"),
				})
				for id := range 20 {
					env.SetMarked(fmt.Sprint("edit:", id), "at", []string{"2027-01-02 09:30:00", "2027-01-02 09:30:00Z"}[id%2])
				}
				failures := 0
				engine := env.NewEngine(env.Conn, func(cfg *flush.Config) {
					cfg.Trace.Transaction = func(tx flush.TransactionTrace) {
						if tx.Err != nil {
							failures++
						}
					}
				})

				env.PassUntilIdle(env.Begin(engine))

				env.AssertRows("SELECT count(*) FROM seen WHERE id % 2 = 1", "10")
				assert.Len(t, env.AllParked(), 10)
				assert.Less(t, failures, 10, "failed transactions")
			})
		})
	}
}
