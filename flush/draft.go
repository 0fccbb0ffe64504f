package flush

import (
	"context"
	"database/sql"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/draft"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// DraftOptions say what Draft looks at. Only Keys is required.
type DraftOptions struct {
	Keys   string // a pattern with *, such as "article:*:views", or as in Mapping.Keys
	Each   string // as in Each.Name; "" leaves it to the names in Redis
	Table  string // "" for a new table that is named after the keys
	Column string // for the value or score; "" for the column that the keys name

	DB      *sql.DB // nil for a database without tables
	Dialect sqlfence.Dialect
}

// Draft does the work of the command flush init. It looks at a sample of the keys and at the table, and writes to
// neither. It returns the table's name, and the setting "mappings" of a file as commented YAML. That text is for
// people, and may differ in the next release. conn has to be a lockkeeper.Scanner.
//
// The error matches lockkeeper.ErrInvalid if Draft would have to guess, and lockkeeper.ErrUnavailable if it is from Redis.
func Draft(ctx context.Context, conn lockkeeper.Conn, o DraftOptions) (table, mappings string, err error) {
	request, err := draft.NewRequest(o.Keys, o.Each, o.Table, o.Column)
	if err != nil {
		return "", "", err
	}
	var outline *dialect.Outline
	if o.DB != nil {
		tables, err := dialect.New(o.Dialect)
		if err != nil {
			return "", "", err
		}
		if outline, err = tables.ReadOutline(ctx, o.DB, request.Table); err != nil {
			return "", "", err
		}
	}
	sample, err := draft.ReadSample(ctx, conn, request.Keys)
	if err != nil {
		return "", "", err
	}
	mappings, err = draft.Propose(request, sample, outline)
	return request.Table, mappings, err
}
