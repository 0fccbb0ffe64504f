package dialect

import (
	"context"
	"database/sql"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A server has the differences between the kinds of databases. Each embeds defaults.
type server interface {
	facts() *facts

	// These write names and arguments as the database needs them.
	quote(name string) string
	isSameColumn(a, b string) bool
	rewritePlaceholders(text string) string // from question marks
	encodeArgument(v any) any
	encodeBytes(s string) any // for a column of facts.bytesType

	// These ask the database about a table. Those that return only an error fill in info.
	readSession(ctx context.Context, q Queryer, info *tableInfo) error // it may replace info.server
	readColumns(ctx context.Context, q Queryer, info *tableInfo) error
	readIndexes(ctx context.Context, q Queryer, info *tableInfo) error // it also finds what else is wrong
	readZone(ctx context.Context, q Queryer) (localZone, error)
	readLocation(ctx context.Context, q Queryer, former string) (Location, error) // see DB.ReadLocation

	traitsQuery(info *tableInfo) (text string, args []any) // for rows of a trait and its text
	// referencesQuery has a row for each column of each foreign key, in their order: the name of the key, the column, and
	// the schema, table and column of the parent.
	referencesQuery(info *tableInfo) (text string, args []any)
	// warningQueries are for the tables that lose rows with this one, and for the first column of each index.
	warningQueries(info *tableInfo) (cascades, indexed string, args []any)

	// findSimilarTable returns the name of another table that differs in capital letters only, or "".
	findSimilarTable(ctx context.Context, q Queryer, name string) string
	// checkTransactional refuses a table that may keep a write after a rollback, or lose it after a commit.
	checkTransactional(ctx context.Context, q Queryer, name usersql.TableName) error
	// checkRights has the database plan a statement that writes or reads rows, without running it.
	checkRights(ctx context.Context, q Queryer, text string) error

	// These relate the types of a mapping to those of the database.
	checkTable(t *Table) error // against the limits of the database
	columnType(t value.Type, inKey bool) string
	columnConstraint(c Column) string
	fitColumn(info *tableInfo, c Column, has *columnInfo, inKey bool) fit
	findAmbiguity(info *tableInfo, t value.Type, has *columnInfo) ambiguity

	// These change rows, and return the database's count of them. An upsert may count an updated row twice. Rows
	// with the version except are left out, unless it is 0.
	insertRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, existing onConflict) (count int64, err error)
	updateRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64) (count int64, err error)
	deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, except int64) (count int64, err error)
	// findUndeletable returns a row that deleteRows has left because of a row policy, or nil.
	findUndeletable(ctx context.Context, q Queryer, p *plan, parents [][]any, except int64) ([]any, error)
	// adjustStrategy corrects p.strategy where the database needs more care than others, or less.
	adjustStrategy(p *plan)

	insertText(p *plan, rows int, existing onConflict) string
	updateText(p *plan, rows int) string
	deleteText(p *plan, width, parents int, except bool) string
	mergeText(p *plan, i int, sent string) string // the new value of the i-th column, for the expression of a sent one

	// These read rows, and have the database compare values.
	readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, except int64, take func(*sql.Rows) error) error
	listParents(ctx context.Context, q Queryer, p *plan, after []any, limit int, take func(*sql.Rows) error) error
	// lookUpRows finds the rows of up to maxMatched keys. Each has the index of its key, and the columns after the key.
	lookUpRows(ctx context.Context, q Queryer, p *plan, keys [][]any, lock rowLock, take func(*sql.Rows) error) error
	maxMatched(p *plan, lock rowLock) (keys, bytes int)
	// returnsKey reports whether lookUpRows returns the key itself, which is one integer, in the place of its index.
	returnsKey(p *plan) bool
	// listKeys returns a query for the i-th values k of rows and their indexes n, and the expressions that are
	// equal if the column takes two values as equal.
	listKeys(p *plan, i int, rows [][]any) (from, equal string, args []any, err error)
	// compareValues reports for each of want whether the row with its key has its i-th value. It uses fit.same.
	compareValues(ctx context.Context, q Queryer, p *plan, i int, want [][]any) ([]bool, error)

	readText(p *plan, width, parents int, except bool) string
	lookUpText(p *plan, keys int, lock rowLock) string

	// These have the statements for lockkeeper_taken. A move is a row of job, slot, new position and old position.
	// The moves of a statement have one job, and ascending slots.
	readPositionCapacity(ctx context.Context, q Queryer) (capacity, error)
	updatePositions(moves [][]any) (text string, args []any)
	// insertPositions returns the part of an INSERT that facts.insertNewRows lacks.
	insertPositions(moves [][]any) (text string, args []any)

	// These keep the statements of a write from waiting for the locks of others.
	// limitWaits does the work of ApplySettings, and lets later statements wait so long, or with 0 as briefly as possible.
	// A database without settings for one transaction uses tableInfo.limits instead.
	limitWaits(ctx context.Context, tx *sql.Tx, wait time.Duration) error
	reserveTable(ctx context.Context, tx *sql.Tx, quotedName string) error
	// writesWait reports whether only a lookup can refuse to wait, so that rows always have to be locked ahead.
	writesWait() bool

	// These are for a database whose writes wait.
	writtenTables(s *usersql.Statement) []usersql.TableName
	// lockParents takes the locks that the foreign keys of rows need.
	lockParents(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any) error

	// These understand the errors of the database and of its drivers.
	// guessCode returns the code of an error as the usual drivers report it, or "". It only saves a useless attempt.
	guessCode(err error) string
	classify(err error, code string) Class
	// lacksCharacter reports whether the database has refused a text that its encoding can't hold.
	lacksCharacter(err error) bool

	// These do the database's part of Cause, Explain and Refused.
	findCause(ctx context.Context, q Queryer, err error, code string) string
	explainRefusal(ctx context.Context, q Queryer, p *plan, rows [][]any, refusal error, code string) (column, why string)
	findRefused(ctx context.Context, db *DB, q Queryer, t *Table, rows [][]any, code func(error) string) (column, why string)

	// bindStatements fits the user's statements to the tables and settings. last is the previous result, or nil.
	bindStatements(ctx context.Context, q preparer, user *Statements, last binding) (binding, error)

	// findZonedReader names a part of a user's statement that takes the digits of a time for a moment in the zone of the
	// statement, or returns "".
	findZonedReader(ctx context.Context, q Queryer, one *usersql.Statement) (string, error)
}

// facts are the constants of a database.
type facts struct {
	syntax         usersql.Syntax
	reservedPrefix string // of the names of the database's own tables

	types        map[string]baseType // by the first word of a declared type
	versionTypes []string            // how the types begin that can hold a version, or nil if all can
	automaticID  string              // the type of a primary key that the database numbers
	tableOptions string              // what follows the columns in CREATE TABLE

	// These are for a Sketch. They are "" if the database has or needs none.
	newUUID        string // the expression for a new UUID
	midnight       string // the format of one that makes a time of a day
	comparableTime string // the format of one that is equal for all spellings of a time

	// These are for lockkeeper_taken and lockkeeper_parked.
	jobType, positionType, bytesType, timeType string
	now                                        string // the expression for the present time
	insertNewRows                              string // the format of an INSERT that leaves rows out if their key exists, for the rest of it and the columns of the key
	addKey                                     string // the format of the statement that gives a table a key, for its name and the columns

	// These statements last until the end of a transaction. They are "" if the database has none that do.
	applySettings string // keeps the defaults of a session from changing values
	useLocalZone  string // switches to the database's own time zone
	checkAtOnce   string // ends the deferring of constraints

	countsOnlyChanges bool // the count of an update leaves out rows that had their values already
	cannotLeaveRows   bool // an insert with leaveRow fails if a row exists
	hasOneWriter      bool // a statement that could write waits for every other transaction that writes
	namesNoConstraint bool // the refusal by a foreign key does not say which one it is
	readsUncommitted  bool // a transaction can see the rows that open ones have inserted

	writersQuery      string // see ListWriters
	agesQuery         string // see ReadAges
	otherCommitsQuery string // see CountOtherCommits
	tablesQuery       string // for the names of the tables that a mapping can name without a schema

	missingRightCodes []string // the codes of errors about a right that the user lacks
	busyCodes         []string // about a lock of another transaction
	duplicateCodes    []string // about a value that another row has in a unique index
	timeoutCodes      []string // about a statement that took too long
	unsendableMark    string   // a part of the error that the usual driver returns if it can't send an argument
}

// An onConflict says what an insert does if the row of a key exists.
type onConflict string

const (
	refuseRow onConflict = "refuse"
	leaveRow  onConflict = "leave" // see facts.cannotLeaveRows
	changeRow onConflict = "change"
)

// defaults are the answers for a database that has the usual syntax, and lacks what a method asks about.
type defaults struct{}

func (defaults) quote(name string) string               { return `"` + name + `"` }
func (defaults) isSameColumn(a, b string) bool          { return strings.EqualFold(a, b) }
func (defaults) rewritePlaceholders(text string) string { return text }
func (defaults) encodeBytes(s string) any               { return []byte(s) }
func (defaults) checkTable(*Table) error                { return nil }
func (defaults) columnConstraint(Column) string         { return "" }
func (defaults) adjustStrategy(*plan)                   {}
func (defaults) returnsKey(*plan) bool                  { return false }
func (defaults) lacksCharacter(error) bool              { return false }

func (defaults) readSession(context.Context, Queryer, *tableInfo) error   { return nil }
func (defaults) readZone(context.Context, Queryer) (localZone, error)     { return localZone{}, nil }
func (defaults) findSimilarTable(context.Context, Queryer, string) string { return "" }
func (defaults) checkRights(context.Context, Queryer, string) error       { return nil }

func (defaults) limitWaits(context.Context, *sql.Tx, time.Duration) error { return nil }
func (defaults) reserveTable(context.Context, *sql.Tx, string) error      { return nil }
func (defaults) writesWait() bool                                         { return false }

func (defaults) writtenTables(*usersql.Statement) []usersql.TableName       { return nil }
func (defaults) lockParents(context.Context, *sql.Tx, *plan, [][]any) error { return nil }

func (defaults) checkTransactional(context.Context, Queryer, usersql.TableName) error { return nil }

func (defaults) mergeText(p *plan, i int, sent string) string {
	return p.columns[i].Merge.SQL(p.qualifiedColumn(i), sent)
}

func (defaults) findUndeletable(context.Context, Queryer, *plan, [][]any, int64) ([]any, error) {
	return nil, nil
}

func (defaults) compareValues(context.Context, Queryer, *plan, int, [][]any) ([]bool, error) {
	return nil, nil
}

func (defaults) explainRefusal(context.Context, Queryer, *plan, [][]any, error, string) (column, why string) {
	return "", ""
}

func (defaults) findRefused(context.Context, *DB, Queryer, *Table, [][]any, func(error) string) (column, why string) {
	return "", ""
}

func (defaults) findZonedReader(context.Context, Queryer, *usersql.Statement) (string, error) {
	return "", nil
}
