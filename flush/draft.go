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

// DraftOptions configures [Draft]. All fields are optional.
//
// DraftOptions serves the lockkeeper command, and is not a stable API.
type DraftOptions struct {
	Keys   string // a glob such as "article:*:views", or a pattern as in Mapping.Keys
	Each   string // a glob, or a pattern as in Each.Name; if empty, inferred from the names in Redis
	Table  string // if empty, a new table named after the Redis keys
	Column string // the column for the value or score; if empty, one that is named like the keys
	As     string // what the keys hold: increments, totals, queue or copy; if empty, no mapping uses Take
	Group  string // the consumer group that has flushed the stream so far, or "none"

	DB      *sql.DB // nil is treated as a database without tables
	Dialect sqlfence.Dialect

	Command string // the start of suggested commands; defaults to "lockkeeper flush init"
	Width   int    // of the terminal that shows the result, which selects a narrower layout; 0 for a file
}

// Draft implements "lockkeeper flush init". It samples the Redis keys and inspects the table, without modifying
// either. conn must implement [lockkeeper.Scanner].
//
// It returns the table name and the "mappings" section of a config file, as commented YAML. If o.Keys is empty, it
// returns an empty name and a list of the key patterns found in Redis. The output is meant for people to read, and
// may change between releases.
//
// If a setting needs the user's decision, the error matches [lockkeeper.ErrInvalid]. Draft then usually returns the
// mappings too, with a FILL_IN placeholder for each question. Errors from Redis match [lockkeeper.ErrUnavailable].
//
// Draft serves the lockkeeper command, and is not a stable API.
func Draft(ctx context.Context, conn lockkeeper.Conn, o DraftOptions) (table, mappings string, err error) {
	options := draft.Options{
		Keys:    o.Keys,
		Each:    o.Each,
		Table:   o.Table,
		Column:  o.Column,
		Group:   o.Group,
		As:      draft.Meaning(o.As),
		Command: o.Command,
		Width:   o.Width,
	}

	var db *draft.Database
	if o.DB != nil {
		tables, err := dialect.New(o.Dialect)
		if err != nil {
			return "", "", err
		}
		db = &draft.Database{Tables: tables, Pool: o.DB, IsSQLite: o.Dialect == sqlfence.SQLite}
	}

	if o.Keys == "" {
		patterns, err := draft.Survey(ctx, conn, options, db)
		return "", patterns, err
	}

	request, err := draft.NewRequest(options)
	if err != nil {
		return "", "", err
	}
	sampled, err := sample.Read(ctx, conn, request.KeyPattern())
	if err != nil {
		return "", "", err
	}
	mappings, err = draft.Propose(ctx, request, sampled, db)
	return request.TableName, mappings, err
}
