package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

func (b *postgresBinding) narrow(ctx context.Context, search *missingRowSearch) error {
	casts := lists.Map(search.lookup.Positions(), func(n int) string { return b.casts[0][n] })
	search.render = func(query *usersql.Statement) string {
		return b.tag.appendTo(renderWithCasts(query, "$", slices.Repeat(casts, len(query.Params)/len(casts))))
	}
	search.encode = b.encodeArgument

	// A key such as "day = current_date" depends on the zone in which the statements run.
	run := &postgresRun{Statements: b.user, casts: b.casts}
	hasTime := func(c Column) bool { return c.Type.Kind == value.Timestamp || c.Type.Kind == value.Date }
	dependsOnZone := !search.lookup.IsPlain() || slices.ContainsFunc(b.user.params, hasTime)
	if !dependsOnZone || !run.usesLocalZone() {
		return search.removeFound(ctx)
	}
	if _, err := search.tx.ExecContext(ctx, postgresFacts.localZoneSQL); err != nil {
		return err
	}
	if err := search.removeFound(ctx); err != nil {
		return err
	}
	return b.user.db.ApplySettings(ctx, search.tx)
}
