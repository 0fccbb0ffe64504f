package flush

import (
	"context"
	"database/sql"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/draft"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// DraftOptions say what Draft looks at. All are optional.
type DraftOptions struct {
	Keys   string // a pattern with *, such as "article:*:views", or as in Mapping.Keys
	Each   string // as in Each.Name, or with *; "" leaves it to the names in Redis
	Table  string // "" for a new table that is named after the keys
	Column string // for the value or score; "" for the column that the keys name
	As     string // what the keys mean: increments, totals, queue or copy; with "", no mapping has Take
	Group  string // of a stream, the consumer group that has written the rows so far, or "none"; "" leaves it to the evidence

	DB      *sql.DB // nil for a database without tables
	Dialect sqlfence.Dialect

	Command string // how the commands in its texts begin; "" means lockkeeper flush init
}

// Draft does the work of the command flush init. It looks at a sample of the keys and at the table, and writes to
// neither. It returns the table's name, and the setting "mappings" of a file as commented YAML. Without Keys, it returns
// no name, and a list of the patterns that Redis has. These texts are for people, and may differ in the next release.
// conn has to be a lockkeeper.Scanner.
//
// The error matches lockkeeper.ErrInvalid if Draft would have to guess, and lockkeeper.ErrUnavailable if it is from Redis.
// With ErrInvalid, Draft may also return mappings, in which FILL_IN marks the places that only the user can fill.
func Draft(ctx context.Context, conn lockkeeper.Conn, o DraftOptions) (table, mappings string, err error) {
	options := draft.Options{Keys: o.Keys, Each: o.Each, Table: o.Table, Column: o.Column, Group: o.Group, As: draft.Meaning(o.As), Command: o.Command}
	var db *draft.Database
	if o.DB != nil {
		tables, err := dialect.New(o.Dialect)
		if err != nil {
			return "", "", err
		}
		db = &draft.Database{Tables: tables, Pool: o.DB}
	}
	if o.Keys == "" {
		patterns, err := draft.Survey(ctx, conn, options, db)
		return "", patterns, err
	}
	request, err := draft.NewRequest(options)
	if err != nil {
		return "", "", err
	}
	sampled, err := sample.Read(ctx, conn, request.Query())
	if err != nil {
		return "", "", err
	}
	mappings, err = draft.Propose(ctx, request, sampled, db)
	return request.TableName, mappings, err
}
