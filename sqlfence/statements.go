package sqlfence

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// statements are the SQL of one dialect for each step. A pair is a fence and its owner. The words after a colon are the
// statement's parameters.
type statements struct {
	migrate string // creates the table if it does not exist
	insert  string // inserts a resource's row if it does not exist: resource
	claim   string // writes a pair: fence, fence, owner, resource, fence, fence, owner
	read    string // resource
	cluster string // returns a row if other servers may take writes too; "" if there are never any
	touch   string // changes the row of a pair without a visible effect: resource, fence, owner; "" if locked is enough
	locked  string // reads the row under its lock: resource
	raise   string // raises the epoch of a pair: epoch, resource, fence, owner
	name    string // sets the owner of a row that has none: owner, resource
}

func (d Dialect) statements() (statements, error) {
	switch d {
	case SQLite:
		return sqlite(), nil
	case Postgres:
		return postgres(), nil
	case MySQL, MariaDB:
		return innodb(), nil
	}

	return statements{}, fmt.Errorf("sqlfence: unknown dialect %d", int(d))
}

const readRowSQL = `SELECT fence, owner, epoch, claimed_at FROM lockkeeper_fence WHERE resource = `

// In all dialects, a repeated pair is the same claim, whose answer was lost. It gets no new epoch.

func sqlite() statements {
	return statements{
		// Not STRICT, because SQLite before 3.37 can't read a file with such a table.
		migrate: `CREATE TABLE IF NOT EXISTS lockkeeper_fence (
  resource   TEXT    NOT NULL PRIMARY KEY CHECK (typeof(resource) = 'text'),
  fence      INTEGER NOT NULL CHECK (typeof(fence) = 'integer'),
  owner      TEXT    NOT NULL CHECK (typeof(owner) = 'text'),
  epoch      INTEGER NOT NULL CHECK (typeof(epoch) = 'integer'),
  claimed_at TEXT    NOT NULL CHECK (typeof(claimed_at) = 'text')
);
`,
		insert: `INSERT INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at)
VALUES (?, 0, '', 0, '') ON CONFLICT (resource) DO NOTHING`,
		claim: `UPDATE lockkeeper_fence
SET epoch = epoch + (fence < ?), claimed_at = strftime('%Y-%m-%dT%H:%M:%fZ', 'now'), fence = ?, owner = ?
WHERE resource = ? AND (fence < ? OR (fence = ? AND owner = ?))`,
		read: readRowSQL + `?`,
		// SQLite has one lock for the whole file, and takes it for an UPDATE at the latest.
		touch:  `UPDATE lockkeeper_fence SET epoch = epoch WHERE resource = ? AND fence = ? AND owner = ?`,
		locked: readRowSQL + `?`,
		raise:  `UPDATE lockkeeper_fence SET epoch = max(epoch, ?) + 1 WHERE resource = ? AND fence = ? AND owner = ?`,
		name:   `UPDATE lockkeeper_fence SET owner = ? WHERE resource = ? AND owner = ''`,
	}
}

func postgres() statements {
	return statements{
		migrate: `CREATE TABLE IF NOT EXISTS lockkeeper_fence (
  resource   text   NOT NULL PRIMARY KEY,
  fence      bigint NOT NULL,
  owner      text   NOT NULL,
  epoch      bigint NOT NULL,
  claimed_at text   NOT NULL
);
`,
		insert: `INSERT INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at)
VALUES ($1, 0, '', 0, '') ON CONFLICT (resource) DO NOTHING`,
		claim: `UPDATE lockkeeper_fence
SET epoch = epoch + CASE WHEN fence < $1 THEN 1 ELSE 0 END,
  claimed_at = to_char(clock_timestamp() AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"'), fence = $2, owner = $3
WHERE resource = $4 AND (fence < $5 OR (fence = $6 AND owner = $7))`,
		read:   readRowSQL + `$1`,
		locked: readRowSQL + `$1 FOR SHARE`,
		raise:  `UPDATE lockkeeper_fence SET epoch = greatest(epoch, $1) + 1 WHERE resource = $2 AND fence = $3 AND owner = $4`,
		name:   `UPDATE lockkeeper_fence SET owner = $1 WHERE resource = $2 AND owner = ''`,
	}
}

// innodb is for MySQL and MariaDB, and uses only features that both have.
func innodb() statements {
	return statements{
		// VARBINARY distinguishes names by case and by blanks at the end, whatever the collation is.
		migrate: `CREATE TABLE IF NOT EXISTS lockkeeper_fence (
  resource   VARBINARY(255) NOT NULL PRIMARY KEY,
  fence      BIGINT         NOT NULL,
  owner      VARBINARY(255) NOT NULL,
  epoch      BIGINT         NOT NULL,
  claimed_at VARCHAR(32) CHARACTER SET ascii NOT NULL
) ENGINE = InnoDB;
`,
		insert: `INSERT IGNORE INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at) VALUES (?, 0, '', 0, '')`,
		// The assignments run from left to right: the epoch needs the old fence.
		claim: `UPDATE lockkeeper_fence
SET epoch = epoch + (fence < ?), claimed_at = DATE_FORMAT(UTC_TIMESTAMP(3), '%Y-%m-%dT%H:%i:%s.%fZ'), fence = ?, owner = ?
WHERE resource = ? AND (fence < ? OR (fence = ? AND owner = ?))`,
		read: readRowSQL + `?`,
		// A server can't join others without a provider (Galera) or a group name (Group Replication).
		// The variable does not exist if the server lacks the feature.
		cluster: `SHOW VARIABLES WHERE Variable_name IN ('wsrep_provider', 'group_replication_group_name') AND Value NOT IN ('none', '')`,
		// An UPDATE with the same values changes nothing. So the time of the claim goes up by a
		// microsecond, and down the next time.
		touch: `UPDATE lockkeeper_fence
SET claimed_at = CONCAT(LEFT(claimed_at, LENGTH(claimed_at) - 2), IF(claimed_at LIKE '%1Z', '0Z', '1Z'))
WHERE resource = ? AND fence = ? AND owner = ?`,
		locked: readRowSQL + `? LOCK IN SHARE MODE`,
		raise:  `UPDATE lockkeeper_fence SET epoch = GREATEST(epoch, ?) + 1 WHERE resource = ? AND fence = ? AND owner = ?`,
		name:   `UPDATE lockkeeper_fence SET owner = ? WHERE resource = ? AND LENGTH(owner) = 0`,
	}
}

// A Dialect identifies a database engine. The zero value is invalid.
//
// Open your connections with the settings listed for each dialect. A holder that pauses mid-transaction
// keeps its row locks for as long as the database allows, which blocks the next holder's first write to
// those rows. The next claim is rarely blocked, because the claim row is locked last.
type Dialect int

// Supported databases.
const (
	// SQLite requires all holders to open the same file, with WAL mode, a busy timeout and immediate
	// transactions (_txlock=immediate for modernc.org/sqlite). A deferred transaction can fail if it reads
	// before writing.
	SQLite Dialect = iota + 1

	// Postgres is PostgreSQL. Set these connection parameters for every session, or use ALTER ROLE if your
	// pooler rejects them. They abort long transactions, so use a role that runs nothing else:
	//
	//	idle_in_transaction_session_timeout = 5s
	//	lock_timeout = 5s
	//	statement_timeout = 60s
	//	tcp_user_timeout = 10s, and tcp_keepalives_idle, _interval and _count
	//
	// This package's transactions always use READ COMMITTED. If you pass Check a transaction with stricter
	// isolation, it may fail with SQLSTATE 40001 instead of ErrFenced. Nothing is written in either case.
	Postgres

	// MySQL is MySQL 8 with InnoDB tables. Use the utf8mb4 character set and these settings for every
	// session:
	//
	//	wait_timeout = 5
	//	innodb_lock_wait_timeout = 5, or 1 for a flush
	//	transaction_isolation = 'READ-COMMITTED'
	//	sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ZERO_DATE,NO_ZERO_IN_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION'
	//	time_zone = '+00:00'
	//
	// wait_timeout terminates idle connections as well as idle transactions, so the pool must close them
	// first: call SetConnMaxIdleTime(3 * time.Second). REPEATABLE READ is equally safe, but transactions
	// block each other for longer.
	//
	// With multi-primary Group Replication, a holder must avoid stale reads by reading and writing on one
	// primary or setting group_replication_consistency = 'BEFORE'. If another server has a newer claim, a
	// write may fail with error 1180, 1213 or 3101 instead of ErrFenced. Nothing is written in either
	// case. Writes under the same claim commit serially.
	MySQL

	// MariaDB is MariaDB 10.6 or later with InnoDB tables. Use the MySQL session settings, with
	// tx_isolation in place of transaction_isolation, and add:
	//
	//	idle_transaction_timeout = 5
	//	max_statement_time = 60
	//
	// With REPEATABLE READ and innodb_snapshot_isolation (enabled since MariaDB 11.6), a write fails with
	// error 1020 if it locks a row that has changed since its snapshot. Nothing is written, and you can
	// retry it. If the check finds that the change was a newer claim, the error is ErrFenced instead.
	//
	// In a Galera cluster, where every node accepts writes, a holder must avoid stale reads by reading and
	// writing on one node or setting wsrep_sync_wait = 7. If another node has a newer claim, a write may
	// fail with error 1213 instead of ErrFenced. Again, nothing is written. Writes under the same claim
	// commit serially.
	MariaDB
)

// String returns the name of the database: "SQLite", "PostgreSQL", "MySQL" or "MariaDB".
func (d Dialect) String() string {
	switch d {
	case SQLite:
		return "SQLite"
	case Postgres:
		return "PostgreSQL"
	case MySQL:
		return "MySQL"
	case MariaDB:
		return "MariaDB"
	}

	return "Dialect(" + strconv.Itoa(int(d)) + ")"
}

// txOptions returns the options of transactions. PostgreSQL's check has to see commits that happened
// while it waited for the row's lock, which needs READ COMMITTED. A locking read of InnoDB sees them,
// or fails under snapshot isolation, and SQLite's writers do not overlap.
func (d Dialect) txOptions() *sql.TxOptions {
	if d == Postgres {
		return &sql.TxOptions{Isolation: sql.LevelReadCommitted}
	}

	return nil
}

// Identity returns a random ID that distinguishes this database from others. The first call stores it
// in the lockkeeper_fence table, so all processes see the same ID and backups preserve it.
func (s *Store) Identity(ctx context.Context) (string, error) {
	const identity = flushstate.IdentityResource
	for {
		row, err := s.Current(ctx, identity)
		if err != nil || row.Owner != "" {
			return row.Owner, err
		}

		err = again(ctx, isPassing, func() error {
			if _, err := s.db.ExecContext(ctx, s.sql.insert, identity); err != nil {
				return err
			}

			_, err := s.db.ExecContext(ctx, s.sql.name, rand.Text(), identity)
			return err
		})
		if err != nil {
			return "", wrap("name", identity, err)
		}
	}
}

// Some clusters take writes at several servers: Galera, and Group Replication with several primaries.
// There, a server does not know which rows are locked at another. If two transactions change the same
// row, the cluster refuses the later one at its commit. A claim changes the row of the fence, so each
// write has to change it too: it touches the row.
//
// On other servers, a shared lock is enough. With a touch, the writes of one claim would commit one
// after the other, although the server can commit many at once.

// An answer says whether a server is alone.
type answer struct {
	at    time.Time
	alone bool // no other server takes writes
}

// answerLasts is how long an answer counts, because a server may join a cluster during a claim. Joining
// takes longer than that.
const answerLasts = time.Second

// touches reports whether a write has to touch the row. It does, unless the server has said that it is alone.
// A proxy may refuse the query, so an error is only returned if the transaction may not have survived it.
func (s *Store) touches(ctx context.Context, tx *sql.Tx) (bool, error) {
	if s.sql.cluster == "" {
		return s.sql.touch != "", nil
	}

	last := s.answer.Load()
	if last == nil || time.Since(last.at) > answerLasts {
		last = &answer{at: time.Now()}
		var name, value string
		err := tx.QueryRowContext(ctx, s.sql.cluster).Scan(&name, &value)
		if err != nil && mayHaveRolledBack(err) {
			return false, err
		}

		last.alone = errors.Is(err, sql.ErrNoRows)
		s.answer.Store(last)
	}

	return !last.alone, nil
}

// touch touches the row if it has the claim's pair. It returns false if that is unknown.
func (c *Claim) touch(ctx context.Context, tx *sql.Tx) (bool, error) {
	result, err := tx.ExecContext(ctx, c.store.sql.touch, c.resource, int64(c.fence), c.owner)
	if err != nil {
		return false, err
	}

	n, err := result.RowsAffected()
	return n == 1 && err == nil, nil
}
