package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// waitSettings limits the waits of one statement first for tables, then for rows. With 0, MariaDB fails before it joins the line for
// a lock, so there is no deadlock. MySQL has no such setting for rows, and none below a second for tables.
func (s mysql) waitSettings(wait time.Duration) []string {
	if !s.isMariaDB {
		return []string{"lock_wait_timeout = 1"}
	}
	return []string{"lock_wait_timeout = 0", "innodb_lock_wait_timeout = " + strconv.Itoa(int(math.Ceil(wait.Seconds())))}
}

func maxExecutionTime(limit time.Duration) string {
	return "MAX_EXECUTION_TIME(" + strconv.FormatInt(limit.Milliseconds(), 10) + ")"
}

func (s mysql) writesWait() bool { return !s.isMariaDB }

// reserveTable takes the table's metadata lock, which the transaction keeps. So the reads of a write can't wait for it
// later. Other errors, such as a missing right to read, do not end the transaction, and are left to the write.
func (s mysql) reserveTable(ctx context.Context, tx *sql.Tx, quotedName string) error {
	const moment = 50 * time.Millisecond
	prefix, hint := s.formatSettings(s.waitSettings(0), maxExecutionTime(moment))
	text := prefix + "SELECT" + hint + " 1 FROM " + quotedName + " LIMIT 0"
	if s.writesWait() {
		text += " FOR UPDATE"
	}
	err := query(ctx, tx, ignoreRow, text)
	switch code := s.guessCode(err); {
	case slices.Contains(mysqlFacts.busyCodes, code), slices.Contains(mysqlFacts.timeoutCodes, code):
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case s.classify(err, code) == BadSchema:
		return nil
	}
	return err
}

func (s mysql) writtenTables(statement *usersql.Statement) []usersql.TableName {
	if !s.writesWait() {
		return nil
	}
	written, _ := findTables(statement)
	return written
}

// lockParents leaves a foreign key to the write if one of its columns is not mapped, or if the user may not read the parents.
func (s mysql) lockParents(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any) error {
	quote := func(name string) string { return s.quote(strings.ReplaceAll(name, "`", "``")) }
	refs := slices.Clone(p.references)
	rand.Shuffle(len(refs), func(a, b int) { refs[a], refs[b] = refs[b], refs[a] })
	for i, ref := range refs {
		lock := " FOR SHARE NOWAIT"
		if i == 0 { // only this one may wait, and each is the first one in some try
			lock = s.lockClause(p, shareLock)
		}
		if p.table.Write == Update && p.hasInKey(ref.columns...) { // an upsert checks it even if the row exists
			continue
		}
		keys := s.parentKeys(p, ref, rows)
		parent := quote(ref.parent)
		if ref.schema != "" {
			parent = quote(ref.schema) + "." + parent
		}
		err := forEachGroup(keys, maxParents, maxStatementBytes, func(keys [][]any) error {
			one := "(" + strings.Join(lists.Map(ref.parentColumns, quote), " = ? AND ") + " = ?)"
			_, hint := s.formatSettings(s.waitSettings(0), "INDEX(parent)", maxExecutionTime(max(p.limits.lockWait, time.Second)))
			text := "SELECT" + hint + " 1 FROM " + parent + " AS parent WHERE " + strings.Repeat(one+" OR ", len(keys)-1) + one
			return query(ctx, tx, ignoreRow, text+lock, slices.Concat(keys...)...)
		})
		switch code := s.guessCode(err); {
		case err == nil:
		case slices.Contains(mysqlFacts.timeoutCodes, code):
			return fmt.Errorf("%w: %w", ErrBusy, err)
		case s.classify(err, code) == Transient:
			return err
		}
	}
	return nil
}

// parentKeys returns the distinct values that rows have for a foreign key, as the driver gets them.
func (s mysql) parentKeys(p *plan, ref reference, rows [][]any) (keys [][]any) {
	places := p.placesOf(ref)
	if slices.Contains(places, -1) {
		return nil
	}
	isListed := make(map[string]bool)
	for _, row := range rows {
		var key []any
		for _, i := range places {
			if row[i] != nil && !isAbsent(row[i]) {
				key = append(key, s.encodeArgument(p.fits[i].encodeValue(row[i])))
			}
		}
		if text := fmt.Sprintf("%#v", key); len(key) == len(places) && !isListed[text] {
			isListed[text] = true
			keys = append(keys, key)
		}
	}
	return keys
}
