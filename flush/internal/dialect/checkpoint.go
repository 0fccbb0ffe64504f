package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Checkpoint is the database's record of a whole job's progress. Comparing it with Redis shows whether either has
// lost writes. It is separate from the per-slot checkpoints in lockkeeper_taken.
//
// It is stored as a row of lockkeeper_fence, so it needs no migration or extra privilege. That is why the names of the
// columns don't match the fields.
type Checkpoint struct {
	// Commit (column fence) is the number of the last transaction. It keeps increasing when another worker takes over.
	Commit int64

	// Position (column owner) is a flushstate.RedisPosition, whose epoch and time were also written to Redis. If Redis
	// has an older one, it has lost writes that the rows may already reflect.
	Position string

	// Proof (column epoch) is the last number that the active worker wrote at the request of a standby. Reading it back
	// proves to the standby that it is connected to the same database, and not to a clone.
	Proof int64

	// Server (column claimed_at) helps to diagnose why the job's keys are missing from Redis. In at most 32 bytes, it
	// identifies the Redis server, its FLUSHDB count, and the job state that FLUSHDB would erase, such as pauses.
	// See flushEvidence in package guard for the format.
	Server string
}

// A CheckpointStep has the arguments of AdvanceCheckpoint for one transaction, and its outcome. The worker passes it to
// the code that writes a batch, and reads it afterward to learn which commit number was stored.
type CheckpointStep struct {
	Known       int64      // the number of the last transaction that is known to have committed
	Next        Checkpoint // the checkpoint to store
	IsCommitted bool
}

// NoteCommitted sets IsCommitted. The step may be nil.
func (s *CheckpointStep) NoteCommitted() {
	if s != nil {
		s.IsCommitted = true
	}
}

// checkpointResource returns the primary key of a job's checkpoint row in lockkeeper_fence.
func checkpointResource(job string) string { return "flush-checkpoint:" + job }

// ReadCheckpoint returns the checkpoint of a job, or the zero value if it has none.
func (db *DB) ReadCheckpoint(ctx context.Context, q Queryer, job string) (Checkpoint, error) {
	const text = "SELECT fence, owner, epoch, claimed_at FROM lockkeeper_fence WHERE resource = ?"
	var stored Checkpoint
	scan := scanInto(&stored.Commit, &stored.Position, &stored.Proof, &stored.Server)
	err := query(ctx, q, scan, db.server.rewritePlaceholders(text), checkpointResource(job))
	return stored, wrapError("read the job's checkpoint in lockkeeper_fence", err)
}

// CreateCheckpoint gives a job the zero checkpoint, unless it has one.
func (db *DB) CreateCheckpoint(ctx context.Context, q Queryer, job string) error {
	err := db.createResource(ctx, q, checkpointResource(job))
	return wrapError("insert the job's checkpoint into lockkeeper_fence", err)
}

// createResource inserts an empty row for the resource into lockkeeper_fence, unless one exists.
func (db *DB) createResource(ctx context.Context, q Queryer, resource string) error {
	const into = "INTO lockkeeper_fence (resource, fence, owner, epoch, claimed_at) VALUES (?, 0, '', 0, '')"
	const keyColumn = "resource"
	text := fmt.Sprintf(db.server.facts().insertNewFormat, into, keyColumn)
	_, err := q.ExecContext(ctx, db.server.rewritePlaceholders(text), resource)
	return err
}

// ErrCheckpointMoved means that the stored commit number is not the expected one. Either the database has lost a
// commit that the caller knows of, or it has already reached the number that the caller wants to store.
var ErrCheckpointMoved = errors.New(
	"the job's checkpoint in lockkeeper_fence is not the expected one: the database may have gone back in time")

// AdvanceCheckpoint stores the nonzero fields of next. It returns ErrCheckpointMoved unless the stored commit
// number is at least known and less than next.Commit. That number can exceed known if a transaction committed, but
// the caller never received the confirmation.
func (db *DB) AdvanceCheckpoint(ctx context.Context, q Queryer, job string, known int64, next Checkpoint) error {
	set, args := next.setClause()
	text := "UPDATE lockkeeper_fence SET " + set + " WHERE resource = ? AND fence >= ? AND fence < ?"
	args = append(args, checkpointResource(job), known, next.Commit)

	err := execExpectingRows(ctx, db.server, q, 1, text, args)
	if errors.Is(err, ErrMoved) { // the UPDATE matched no row
		return ErrCheckpointMoved
	}
	return wrapError("update the job's checkpoint in lockkeeper_fence", err)
}

// setClause returns the assignments that store Commit and the other nonzero fields, and their arguments.
func (c Checkpoint) setClause() (set string, args []any) {
	assignments := []string{"fence = ?"}
	args = []any{c.Commit}
	if c.Position != "" {
		assignments = append(assignments, "owner = ?")
		args = append(args, c.Position)
	}
	if c.Proof != 0 {
		assignments = append(assignments, "epoch = ?")
		args = append(args, c.Proof)
	}
	if c.Server != "" {
		assignments = append(assignments, "claimed_at = ?")
		args = append(args, c.Server)
	}
	return strings.Join(assignments, ", "), args
}

// ReadPositions returns a job's checkpoints from lockkeeper_taken, by hash slot. A slot's position records which of
// its staged entries have been committed.
func (db *DB) ReadPositions(ctx context.Context, q Queryer, job string) (map[int]string, error) {
	// The suffix overrides any row limit of the session, which would hide some slots.
	text := db.server.rewritePlaceholders("SELECT slot, position FROM lockkeeper_taken WHERE job = ?" + unlimited)
	positions, err := queryMap[int, string](ctx, q, text, db.server.encodeBytes(job))
	return positions, wrapError("read lockkeeper_taken", err)
}

// A Move changes the position of a slot to another one. A position is printable ASCII of at most 80 bytes.
// From is empty if the slot has none yet.
type Move struct {
	Slot     int
	From, To string
}

// Moves are sent in multi-row statements, as rows with the values at these indexes.
const (
	moveJob = iota
	moveSlot
	moveTo
	moveFrom
	moveWidth // the number of values
)

// MovePositions applies the moves as a compare-and-set: it returns ErrMoved unless every slot was at From. It
// waits for any other transaction that is moving one of the slots.
func (db *DB) MovePositions(ctx context.Context, tx *sql.Tx, job string, moves []Move) error {
	limit, err := db.capacityFor(ctx, tx, moves)
	if err != nil {
		return fmt.Errorf("read the maximum statement size: %w", err)
	}

	inserts, updates := db.encodeMoves(job, moves)
	if err := db.execPositionUpdates(ctx, tx, updates, limit); err != nil {
		return fmt.Errorf("update lockkeeper_taken: %w", err)
	}
	err = db.execPositionInserts(ctx, tx, inserts, limit)
	return wrapError("insert into lockkeeper_taken", err)
}

// capacityFor returns the size limits for the statements that apply moves. It only queries the database if there are
// many moves, as with Redis Cluster.
func (db *DB) capacityFor(ctx context.Context, q Queryer, moves []Move) (capacity, error) {
	if len(moves) <= maxIDsPerStatement {
		// This many moves fit into one statement on any database.
		return capacity{arguments: maxIDsPerStatement * moveWidth, bytes: maxStatementBytes}, nil
	}
	return db.server.readPositionCapacity(ctx, q)
}

// encodeMoves converts moves to rows, sorted by slot. A slot's first move is an insert, and later ones are updates.
func (db *DB) encodeMoves(job string, moves []Move) (inserts, updates [][]any) {
	sorted := slices.Clone(moves)
	slices.SortFunc(sorted, func(a, b Move) int { return cmp.Compare(a.Slot, b.Slot) })

	encodedJob := db.server.encodeBytes(job)
	for _, move := range sorted {
		row := []any{
			moveJob:  encodedJob,
			moveSlot: int64(move.Slot),
			moveTo:   move.To,
			moveFrom: move.From,
		}
		if move.From == "" {
			inserts = append(inserts, row)
		} else {
			updates = append(updates, row)
		}
	}
	return inserts, updates
}

// execPositionUpdates changes existing checkpoints. The UPDATE skips a slot that isn't at the expected position, which
// lowers the row count and results in ErrMoved.
func (db *DB) execPositionUpdates(ctx context.Context, tx *sql.Tx, moves [][]any, limit capacity) error {
	return forEachGroup(moves, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		text, args := db.server.updatePositions(group)
		return execExpectingRows(ctx, db.server, tx, len(group), text, args)
	})
}

// execPositionInserts adds checkpoints. The INSERT skips a slot that already has one, which also results in ErrMoved.
func (db *DB) execPositionInserts(ctx context.Context, tx *sql.Tx, moves [][]any, limit capacity) error {
	const primaryKey = "job, slot"
	return forEachGroup(moves, limit.rows(moveWidth), limit.bytes, func(group [][]any) error {
		intoClause, args := db.server.insertPositions(group)
		text := fmt.Sprintf(db.server.facts().insertNewFormat, intoClause, primaryKey)
		return execExpectingRows(ctx, db.server, tx, len(group), text, args)
	})
}

// slotList returns the slots of the moves, separated by commas.
func slotList(moves [][]any) string {
	var b []byte
	for n, m := range moves {
		if n > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(b, m[moveSlot].(int64), 10)
	}
	return string(b)
}

// A Location identifies a database, its server and its replication history, so that a job can tell its own database
// from a clone. The fields must match flushstate.Location.
type Location struct {
	Name     string // the name of the database on its server
	ID       string // identifies the database on its server, even if it is renamed
	Schema   string // the schema that has Lockkeeper's own tables
	Server   string // identifies the server across restarts
	Instance string // differs between any two servers that run at the same time
	Address  string // the address at which a worker reaches the server, if known

	Lineage   string   // the server's name in replication
	Ancestors []string // the lineages of the servers that this one may have replaced
}

// ReadLocation identifies the database and its server. former is the lineage of the job's previous location.
func (db *DB) ReadLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	location, err := db.server.readLocation(ctx, q, former)
	return location, wrapError("identify the database server", err)
}

// ReadAges returns the seconds since each table was created, which reveal a table that was re-created from a
// dump. It returns nil unless the database's dumps restore one table at a time.
func (db *DB) ReadAges(ctx context.Context, q Queryer, tables []string) (map[string]int64, error) {
	format := db.server.facts().agesQuery
	if format == "" || len(tables) == 0 {
		return nil, nil
	}
	text := fmt.Sprintf(format, repeated("?", len(tables)))
	args := lists.Map(tables, func(name string) any { return name })
	return queryMap[string, int64](ctx, q, text, args...)
}
