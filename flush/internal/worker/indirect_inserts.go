package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// indirectInserts caches dialect.DB.IndirectInserts, which every batch with a missing parent needs for the tables of all
// jobs. The zero value is an empty cache.
type indirectInserts struct {
	byTable   map[string][]string
	expiresAt time.Time
}

// of returns the other tables that receive rows when a table is written.
func (c *indirectInserts) of(ctx context.Context, db *sink.SQL, table string) ([]string, error) {
	if !time.Now().Before(c.expiresAt) {
		c.byTable = make(map[string][]string)
		c.expiresAt = time.Now().Add(retry.ParentWait) // so that a new trigger is seen before an entry is dropped
	}
	if targets, isCached := c.byTable[table]; isCached {
		return targets, nil
	}

	targets, err := db.Tables.IndirectInserts(ctx, db.DB, table)
	if err != nil {
		return nil, err
	}
	c.byTable[table] = targets
	return targets, nil
}
