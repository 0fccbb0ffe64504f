package doctor

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// fakeDatabase maps statements to their errors. All other statements succeed.
type fakeDatabase map[string]error

func (db fakeDatabase) ExecContext(_ context.Context, query string, _ ...any) (sql.Result, error) {
	return nil, db[query]
}

func TestFindUnlockableTables(t *testing.T) {
	t.Parallel()
	// MySQL 8.0.19 returns this error.
	denied := errors.New("Error 1142 (42000): SELECT with locking clause command denied to user 'u'@'localhost' for table 'event'")
	key := []flush.Column{{Name: "id", Type: flush.Int64}}
	tests := []struct {
		name  string
		write flush.Write
		key   []flush.Column
		err   error
		want  string
	}{
		{name: "lock is denied", write: flush.Insert, key: key, err: denied, want: `"shop.event"`},
		{name: "lock is allowed", write: flush.Insert, key: key},
		{name: "unrelated error", write: flush.Insert, key: key, err: context.DeadlineExceeded},
		{name: "insert without a key reads no rows", write: flush.Insert, err: denied},
		{name: "upsert needs UPDATE on every version", write: flush.Upsert, key: key, err: denied},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			db := fakeDatabase{"SELECT 1 FROM `shop`.`event` LIMIT 0 FOR SHARE": tt.err}
			mappings := []flush.Mapping{{
				Keys: "events", Source: flush.Streams, Take: true, Table: "shop.event", Write: tt.write,
				Key: tt.key, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Overwrite: true}},
			}}
			assert.NoError(t, flush.CheckMappings(mappings))

			assert.Equal(t, findUnlockableTables(t.Context(), db, mappings).String(), tt.want)
		})
	}
}
