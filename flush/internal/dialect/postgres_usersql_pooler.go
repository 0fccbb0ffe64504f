package dialect

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

const schemaTagPrefix = "lockkeeper schema "

// chooseTag decides how to avoid stale prepared statements, which keep their old parameter types after a column is
// altered. Caches look statements up by their text, so each one ends with a comment that varies, called its tag:
//
//	DELETE ... /* 7GQ2XK... */                    randomTag: changes on every use
//	DELETE ... /* lockkeeper schema 9f3c1a... */  schema hash: changes with the schema
//
// The hash is only used behind a pooler that keeps closed statements prepared, as PgBouncer 1.21 and later can.
// Random tags would flood its cache, which the application shares.
func chooseTag(ctx context.Context, tx preparer, statements []*usersql.Statement) (tag, error) {
	kept, err := keepsClosedStatements(ctx, tx)
	if err != nil {
		return "", err
	}
	if kept {
		return readSchemaTag(ctx, tx, statements)
	}
	return randomTag, nil
}

// isSchemaHash reports whether a tag from chooseTag is the kind that is used behind a pooler.
func (t tag) isSchemaHash() bool { return t != randomTag }

// keepsClosedStatements reports whether a pooler keeps closed statements prepared.
func keepsClosedStatements(ctx context.Context, tx preparer) (bool, error) {
	// A statement that a worker has left behind is proof enough, and avoids adding another to the pooler's cache.
	kept, err := hasPreparedContaining(ctx, tx, "/* "+schemaTagPrefix)
	if err != nil {
		return false, err
	}
	if kept {
		return true, nil
	}

	// Prepare and close a trial statement, and check whether it still exists.
	trial := tag(rand.Text())
	if err := tryPrepare(ctx, tx, trial.appendTo("SELECT 1")); err != nil {
		return false, err
	}
	return hasPreparedContaining(ctx, tx, string(trial))
}

// hasPreparedContaining reports whether the session has a prepared statement that contains part.
func hasPreparedContaining(ctx context.Context, tx Queryer, part string) (found bool, err error) {
	const text = "SELECT EXISTS (SELECT FROM pg_prepared_statements WHERE strpos(statement, $1::text) > 0)"
	err = query(ctx, tx, scanInto(&found), text, part)
	return found, err
}

// namedObjects takes an array of identifiers, and lists the functions, types and table columns that they could refer
// to.
const namedObjects = `WITH named AS (SELECT unnest($1::text::name[]) AS name),
  schemas AS (SELECT oid FROM pg_namespace WHERE nspname = ANY (current_schemas(true)) OR nspname IN (SELECT name FROM named))
SELECT concat_ws(' ', attrelid, attname, atttypid) FROM named JOIN pg_class c ON relname = name JOIN pg_attribute ON attrelid = c.oid
  WHERE relnamespace IN (SELECT oid FROM schemas) AND attnum > 0
UNION SELECT p.oid::text FROM named JOIN pg_proc p ON proname = name WHERE pronamespace IN (SELECT oid FROM schemas)
UNION SELECT t.oid::text FROM named JOIN pg_type t ON typname = name WHERE typnamespace IN (SELECT oid FROM schemas)
ORDER BY 1`

// readSchemaTag returns a tag that changes whenever the statements' parameter types could change. It hashes the
// schema objects that match any identifier in the statements.
func readSchemaTag(ctx context.Context, tx Queryer, statements []*usersql.Statement) (tag, error) {
	objects, err := queryColumn[string](ctx, tx, namedObjects, identifierArray(statements))
	if err != nil {
		return "", err
	}

	hash := sha256.New()
	for _, object := range objects {
		fmt.Fprintln(hash, object)
	}
	const tagBytes = 12
	digest := hash.Sum(nil)[:tagBytes]
	return tag(fmt.Sprintf("%s%x", schemaTagPrefix, digest)), nil
}

// identifierArray returns every word and quoted name of the statements as an array literal, such as
// {NULL,"delete","from","Players"}. The NULL matches nothing, and lets every name follow a comma.
func identifierArray(statements []*usersql.Statement) string {
	array := []byte("{NULL")
	for _, stmt := range statements {
		for _, token := range stmt.Tokens {
			if name, ok := nameInCatalog(token); ok {
				array = append(array, ',')
				array = appendQuoted(array, name)
			}
		}
	}
	return string(array) + "}"
}

// nameInCatalog returns the name that a token would refer to. The server folds unquoted identifiers to lowercase.
func nameInCatalog(token usersql.Token) (name string, ok bool) {
	if token.Kind == usersql.Word {
		return strings.ToLower(token.Text), true
	}
	if strings.HasPrefix(token.Text, `"`) {
		return token.Name(), true
	}
	return "", false
}

// checkSchema fails if the schema changed while the statements ran, for example because they waited for a
// migration. The error has no code, so it is classified as transient.
func (r *postgresRun) checkSchema(ctx context.Context) error {
	if !r.tag.isSchemaHash() {
		return nil
	}

	current, err := readSchemaTag(ctx, r.tx, r.parsed)
	if err != nil {
		return err
	}
	if current != r.tag {
		return errors.New("a table, function or type was altered while the sql statements were running")
	}
	return nil
}
