package dialect_test

import (
	"cmp"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// parseVisits returns a statement with the parameters n, post and tag, and enough valid rows to run it in a loop.
func (db *liveDB) parseVisits(text string) (*dialect.Statements, [][]any) {
	s, err := db.ParseStatements([]string{text}, []dialect.Column{
		{Name: "n", Type: value.Type{Kind: value.Int64}},
		{Name: "post", Type: value.Type{Kind: value.Int64}},
		{Name: "tag", Type: value.Type{Kind: value.Text}},
	})
	db.requireNoError(err)

	rows := make([][]any, 30)
	for n := range rows {
		rows[n] = []any{int64(n), int64(100), fmt.Sprintf("00000000-0000-0000-0000-%012d", n)}
	}
	return s, rows
}

func TestFindQuotedRow(t *testing.T) {
	const noRow = -1
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE posts (id bigint PRIMARY KEY)", "INSERT INTO posts VALUES (100)")

	for _, c := range []struct {
		name    string
		columns string
		values  string // what the statement inserts, if not just the parameters
		posts   map[int]any
		tags    map[int]any
		wantRow int
	}{
		{
			name: "foreign key", columns: "n bigint, post bigint REFERENCES posts, tag text",
			posts: map[int]any{17: int64(404)}, wantRow: 17,
		},
		{
			name: "deferred foreign key", columns: "n bigint, post bigint REFERENCES posts INITIALLY DEFERRED, tag text",
			posts: map[int]any{17: int64(404)}, wantRow: 17,
		},
		{
			name: "another parameter has the key once", columns: "n bigint, post bigint REFERENCES posts, tag text",
			posts: map[int]any{17: int64(3)}, wantRow: 17,
		},
		{
			name: "another parameter has the key often", columns: "n bigint, post_id bigint REFERENCES posts, tag text",
			posts: map[int]any{17: int64(404)}, tags: map[int]any{1: "404", 2: "404", 3: "404"}, wantRow: 17,
		},
		{
			name: "duplicate in the batch", columns: "n bigint, post bigint, tag text, UNIQUE (post, tag)",
			tags: map[int]any{4: `a, (b) "c"`, 17: `a, (b) "c"`}, wantRow: 17,
		},
		{
			name: "exclusion", columns: "n bigint, post bigint, tag text, EXCLUDE (tag WITH =)",
			tags: map[int]any{4: "go", 17: "go"}, wantRow: 17,
		},
		{
			name: "changed case", columns: "n bigint, post bigint, tag text UNIQUE", values: ":n, :post, lower(:tag)",
			tags: map[int]any{4: "go", 17: "Go"}, wantRow: 17,
		},
		{
			name: "check", columns: "n bigint, post bigint CHECK (post > 5), tag text",
			posts: map[int]any{17: int64(3)}, wantRow: 17,
		},
		{
			name: "not null", columns: "n bigint, post bigint NOT NULL, tag text",
			posts: map[int]any{17: nil}, wantRow: 17,
		},
		{
			name: "truncated value", columns: "tag text CHECK (length(tag) < 40)", values: ":tag",
			tags: map[int]any{17: "x" + strings.Repeat("é", 50)}, wantRow: 17,
		},
		{
			name: "invalid input", columns: "tag uuid", values: "CAST(:tag AS uuid)",
			tags: map[int]any{17: "not a uuid"}, wantRow: 17,
		},
		{
			name: "no value in the error", columns: "n bigint, post bigint, tag varchar(36)",
			posts: map[int]any{3: int64(36)}, tags: map[int]any{17: strings.Repeat("x", 37)}, wantRow: noRow,
		},
		{
			name: "all rows have the value", columns: "post bigint UNIQUE", values: ":post", wantRow: noRow,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := db.withT(t)
			db.exec("CREATE TABLE visits (" + c.columns + ")")
			defer db.exec("DROP TABLE visits")
			s, rows := db.parseVisits("INSERT INTO visits VALUES (" + cmp.Or(c.values, ":n, :post, :tag") + ")")
			for n, post := range c.posts {
				rows[n][1] = post
			}
			for n, tag := range c.tags {
				rows[n][2] = tag
			}
			rejection := db.commit(func(tx *sql.Tx) error { return s.Run(t.Context(), tx, rows, dialect.Locking{}) })
			require.Error(t, rejection)

			row, ok := s.FindQuotedRow(rejection, rows)

			require.Equal(t, ok, c.wantRow != noRow, rejection)
			if ok {
				assert.Equal(t, row, c.wantRow, rejection)
			}
		})
	}
}

// A pqError has the fields and methods of lib/pq's error that FindQuotedRow uses.
type pqError struct{ Code, Message, Detail string }

func (e *pqError) Error() string    { return "pq: " + e.Message }
func (e *pqError) SQLState() string { return e.Code }

func TestFindQuotedRowInTranslatedErrorOfLibPQ(t *testing.T) {
	postgres, err := dialect.New(sqlfence.Postgres)
	require.NoError(t, err)
	s, rows := (&liveDB{DB: postgres, t: t}).parseVisits("INSERT INTO visits VALUES (:n, :post, :tag)")
	rejection := &pqError{Code: "23505", Detail: "Schlüssel »(n)=(17)« existiert bereits."}

	row, ok := s.FindQuotedRow(fmt.Errorf("statement 1 of sql: %w", rejection), rows)

	require.True(t, ok)
	assert.Equal(t, row, 17)
}
