package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

func (b *mysqlBinding) narrow(ctx context.Context, search *missingRowSearch) error {
	settings := slices.Concat(b.statements[0].settings, b.waitSettings(shortestLockWait))
	search.render = func(query *usersql.Statement) string { return b.render(query, settings) }
	search.encode = b.encodeArgument
	if err := search.removeFound(ctx); err != nil {
		return err
	}

	// Unlike a plain read, the UPDATE would see the rows that are newer than the transaction's snapshot, and run into
	// the lock of an uncommitted one. FOR UPDATE needs more than the column privileges that suffice for the UPDATE.
	return search.removeExisting(ctx, "LOCK IN SHARE MODE")
}
