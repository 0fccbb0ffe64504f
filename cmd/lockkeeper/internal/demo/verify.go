package demo

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
)

// A Comparison is the result of comparing every key with its row.
type Comparison struct {
	Keys        int      `json:"keys"`   // in Redis
	Rows        int      `json:"rows"`   // in the database
	Fields      int      `json:"fields"` // compared
	Differences int      `json:"differences"`
	Examples    []string `json:"examples,omitempty"` // the first few differences
}

func (c *Comparison) differ(format string, args ...any) {
	c.Differences++
	if len(c.Examples) < 10 {
		c.Examples = append(c.Examples, fmt.Sprintf(format, args...))
	}
}

// compare compares every data key of the job with its row, field by field. A row without a key counts as a
// difference too.
func compare(ctx context.Context, rdb redis.UniversalClient, db *sql.DB, job string, m *flush.Mapping) (*Comparison, error) {
	rows, err := readRows(ctx, db, m)
	if err != nil {
		return nil, fmt.Errorf("demo: read the rows: %w", err)
	}

	c := &Comparison{Rows: len(rows)}
	seen := make(map[string]bool)
	for key, err := range goredisconn.New(rdb).Scan(ctx, dataKey(job, "*")) {
		if err != nil {
			return nil, fmt.Errorf("demo: scan: %w", err)
		}

		if seen[key] {
			continue
		}

		seen[key] = true
		fields, err := rdb.HGetAll(ctx, key).Result()
		if err != nil {
			return nil, fmt.Errorf("demo: read %s: %w", key, err)
		}

		id := strings.TrimPrefix(key, dataKey(job, ""))
		c.compareKey(id, fields, rows[id], m)
		delete(rows, id)
	}

	c.Keys = len(seen)
	for id := range rows {
		c.differ("row %s has no Redis key: a delete was lost", id)
	}

	return c, nil
}

// compareKey compares a Redis key with its row.
func (c *Comparison) compareKey(id string, fields map[string]string, row map[string]string, m *flush.Mapping) {
	if row == nil {
		c.differ("key %s has no row", id)
		return
	}

	for _, column := range m.Columns {
		c.Fields++
		want, inRedis := fields[column.Name]
		got, inRow := row[column.Name]
		if inRedis != inRow || canonical(column.Type, want) != got {
			c.differ("key %s, field %s: Redis %q (present: %t), database %q (present: %t)", id, column.Name, want, inRedis, got, inRow)
		}
	}
}

// readRows returns all rows as text, by primary key. NULL columns are left out.
func readRows(ctx context.Context, db *sql.DB, m *flush.Mapping) (map[string]map[string]string, error) {
	names := []string{m.Key[0].Name}
	for _, c := range m.Columns {
		names = append(names, c.Name)
	}

	rows, err := db.QueryContext(ctx, `SELECT "`+strings.Join(names, `", "`)+`" FROM "`+m.Table+`"`)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()

	out := make(map[string]map[string]string)
	values := make([]any, len(names))
	targets := make([]any, len(names))
	for i := range values {
		targets[i] = &values[i]
	}

	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return nil, err
		}

		row := make(map[string]string)
		for i, c := range m.Columns {
			if values[i+1] != nil {
				row[c.Name] = asText(c.Type, values[i+1])
			}
		}

		out[asText(flush.Text, values[0])] = row
	}

	return out, rows.Err()
}

// asText formats a column value the way the writer does.
func asText(t flush.Type, value any) string {
	switch v := value.(type) {
	case int64:
		if t == flush.Bool {
			return strconv.FormatBool(v != 0)
		}

		return strconv.FormatInt(v, 10)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case []byte:
		return string(v)
	}

	return fmt.Sprint(value)
}

// canonical normalizes a Redis value to match asText: 3.0 becomes 3, and a loaded boolean's 1 becomes true.
func canonical(t flush.Type, text string) string {
	if t == flush.Bool && (text == "0" || text == "1") {
		return strconv.FormatBool(text == "1")
	}

	if t != flush.Float64 {
		return text
	}

	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}

	return asText(t, f)
}
