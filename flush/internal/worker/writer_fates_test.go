package worker_test

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestFateOfEachChange checks whether a change is written, waits, is parked or is dropped after each kind of event. It
// observes only what users can: the tables, the status and the dead-letter queue.
//
// The table item starts with the rows 1=0 and 2=0, written as id=n, and the table log is empty. The changes of a case
// have the values 1, 2, 3 and so on. Custom SQL appends each as a digit, so 1=134 shows the order of three writes.
func TestFateOfEachChange(t *testing.T) {
	t.Parallel()
	for _, tt := range fateCases {
		for _, source := range tt.feeds {
			for _, noRow := range source.policies(tt.noRow) {
				t.Run(fmt.Sprintf("%s/%s/%s", tt.name, source.name, cmp.Or(noRow, "no policy")), func(t *testing.T) {
					if tt.isSlow {
						testcost.Long(t, "the tests that wait for missing parents")
					}
					t.Parallel()
					run := newFateRun(t, tt, source, noRow)
					for i, step := range tt.steps {
						run.check(i+1, step)
					}
				})
			}
		}
	}
}

// A fateCase runs once for each of its feeds and no_row policies.
type fateCase struct {
	name     string
	feeds    []feed
	write    flush.Write     // unless the feed has its own
	noRow    flush.NoRow     // "" for each policy that the feed accepts
	others   []flush.Mapping // the job's other mappings
	database string          // "" for SQLite
	isSlow   bool            // it waits for retry.ParentWait
	steps    []fateStep
}

// A fateStep performs its actions, and runs passes until the job is in the wanted state.
type fateStep struct {
	do      fateAction
	onePass bool // the state is temporary, so it is checked after the first pass
	fails   bool // like onePass, and that pass must lose its connection
	want    jobState
}

// A jobState is everything that a step checks.
type jobState struct {
	items string // the table item, by id
	log   string // the table log, in the order of insertion

	dirty, waiting, held, busy, parked int    // from flush.Status
	paused                             string // the paused mappings
	dropped                            int    // flush.Stats.Dropped, since the case began
	unconsumed                         int    // entries that the feed's take mapping has left in Redis

	stored     []deadLetter // lockkeeper_parked, oldest first
	parkedKeys []deadLetter // dirty keys that are parked in Redis
}

// A deadLetter is a change in the dead-letter queue.
type deadLetter struct {
	change any // an itemChange of the feed, or the exact description of another mapping's entry
	cause  storedCause
}

type storedCause struct {
	waits                bool
	column, code, reason string
}

// These texts and codes are stored, and workers of other releases read them.
var (
	waitsForLock = storedCause{
		waits: true, code: "busy",
		reason: "another transaction has locked its row or table; the worker writes it when that is free",
	}
	waitsForRow = storedCause{
		waits: true, code: "busy",
		reason: "it refers to a missing row; the worker writes it if that comes soon, and otherwise parks or drops it",
	}
	waitsForResume = storedCause{
		waits:  true,
		reason: "its mapping is paused; the worker writes it when the mapping is resumed",
	}
	lacksItem3 = storedCause{
		reason: "the table item has no row with id = 3: check the mapping's table and key; if they are correct, " +
			"insert the row and retry, set write: upsert to insert missing rows (even deleted ones) if nothing else " +
			"inserts them, or set no_row: drop to discard such values",
	}
	lacksRowOfSQL = storedCause{
		reason: "the table item lacks the row that the sql updates: insert the row and retry, " +
			"or remove no_row to discard such values",
	}
	insertIsParked = storedCause{
		reason: "its parent row is missing, but may still be inserted by another mapping for the table item, " +
			"so it was not dropped: resolve any parked parents, paused mappings and stopped jobs, then retry",
	}
	ownerIsParked = storedCause{
		reason: "its parent row is missing, but may still be inserted by the mapping users, " +
			"so it was not dropped: resolve any parked parents, paused mappings and stopped jobs, then retry",
	}
	isInvalid = storedCause{
		column: "owner",
		reason: `field "owner": "x" is not a 64-bit integer: correct it, or use the type text`,
	}
	isInDoubt = storedCause{
		code: "probably_written",
		reason: "it was on its way when Redis or the database went back in time, and may be written already: " +
			"retry or drop it",
	}

	lacksOwner = refused("its foreign key refers to a missing row of the table users; " +
		"if the mapping reads the right ID and that row was deleted, set no_row: drop to discard such entries")
	sqlLacksOwner = refused("statement 1 of sql: constraint failed: FOREIGN KEY constraint failed (787)")
	bannedInSQL   = refused("statement 1 of sql: constraint failed: CHECK constraint failed: not_banned (275)")
	bannedInItem  = refused(`write to the table "item": constraint failed: CHECK constraint failed: not_banned (275)`)
	bannedInLog   = refused(`write to the table "log": constraint failed: CHECK constraint failed: not_banned (275)`)
)

// refused returns the cause for a violated constraint in SQLite: https://sqlite.org/rescode.html#constraint
func refused(reason string) storedCause {
	return storedCause{code: "19", reason: "the database refuses it: " + reason}
}

// firstWrite gets a new mapping past its review, which can keep its first entries out of another mapping's batch.
var firstWrite = fateStep{do: send(valid(2, 1)), want: jobState{items: "1=0 2=1"}}

var fateCases = []fateCase{
	// Written.
	{
		name: "written", feeds: []feed{dirtyHashes, dirtyStream, takenList, takenStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(1, 1), valid(3, 2), valid(1, 3)), want: jobState{items: "1=3 2=0 3=2"}},
			{do: send(valid(2, 4)), want: jobState{items: "1=3 2=4 3=2"}},
		},
	},
	{
		name: "written", feeds: []feed{takenCounters}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(1, 1), valid(3, 2)), want: jobState{items: "1=1 2=0 3=2"}},
			{do: send(valid(1, 3)), want: jobState{items: "1=4 2=0 3=2"}},
		},
	},
	{
		name: "written", feeds: []feed{appendedList},
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(2, 1), valid(1, 2), valid(2, 3)), want: jobState{items: "1=0 2=0", log: "2=1 1=2 2=3"}},
		},
	},
	{
		name: "written", feeds: []feed{sqlUpdates, sqlUpserts},
		steps: []fateStep{
			{do: send(valid(1, 1), valid(2, 2), valid(1, 3)), want: jobState{items: "1=13 2=2"}},
		},
	},

	// A locked row. The last change arrives as the lock is released, when only the worker can keep it in order.
	{
		name: "locked row", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Update, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(1, 1), valid(2, 2))), want: jobState{items: "1=0 2=2", dirty: 1, waiting: 1}},
			{do: inOrder(unlock, send(valid(1, 3))), want: jobState{items: "1=3 2=2"}},
		},
	},
	{
		name: "locked row", feeds: []feed{takenList, takenStream}, write: flush.Update, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(1, 1), valid(2, 2))), want: jobState{
				items: "1=0 2=2", busy: 1, stored: []deadLetter{{valid(1, 1), waitsForLock}},
			}},
			{do: send(valid(1, 3), valid(2, 4)), want: jobState{
				items: "1=0 2=4", busy: 2, stored: []deadLetter{{valid(1, 1), waitsForLock}, {valid(1, 3), waitsForLock}},
			}},
			{do: inOrder(unlock, send(valid(1, 5))), want: jobState{items: "1=5 2=4"}},
		},
	},
	{
		name: "locked row and a takeover", feeds: []feed{takenList}, write: flush.Upsert,
		noRow: flush.NoRowPark, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(1, 1))), want: jobState{
				items: "1=0 2=0", busy: 1, stored: []deadLetter{{valid(1, 1), waitsForLock}},
			}},
			{do: inOrder(unlock, takeOver, send(valid(1, 2))), want: jobState{items: "1=2 2=0"}},
		},
	},
	{
		name: "locked row sums its deltas", feeds: []feed{takenCounters}, write: flush.Update, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(1, 1), valid(2, 2))), want: jobState{
				items: "1=0 2=2", busy: 1, stored: []deadLetter{{valid(1, 1), waitsForLock}},
			}},
			{do: send(valid(1, 3)), want: jobState{
				items: "1=0 2=2", busy: 1, stored: []deadLetter{{valid(1, 4), waitsForLock}},
			}},
			{do: inOrder(unlock, send(valid(1, 5))), want: jobState{items: "1=9 2=2"}},
		},
	},
	{
		name: "locked row holds up the list", feeds: []feed{sqlUpdates, sqlUpserts}, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(2, 1), valid(1, 2), valid(2, 3))), want: jobState{
				items: "1=0 2=1", busy: 2, stored: []deadLetter{{valid(1, 2), waitsForLock}, {valid(2, 3), waitsForLock}},
			}},
			{do: send(valid(1, 4)), onePass: true, want: jobState{
				items: "1=0 2=1", busy: 2, unconsumed: 1,
				stored: []deadLetter{{valid(1, 2), waitsForLock}, {valid(2, 3), waitsForLock}},
			}},
			{do: unlock, want: jobState{items: "1=24 2=13"}},
		},
	},
	{
		name: "delete behind a locked upsert", feeds: []feed{takenList}, write: flush.Upsert, noRow: flush.NoRowPark,
		others: []flush.Mapping{itemRemovals}, database: "PostgreSQL",
		steps: []fateStep{
			{do: inOrder(lockItem1, send(valid(1, 1))), want: jobState{
				items: "1=0 2=0", busy: 1, stored: []deadLetter{{valid(1, 1), waitsForLock}},
			}},
			{do: inOrder(unlock, push("removals", "1", "2")), want: jobState{}},
		},
	},

	// A foreign key whose parent row arrives late. A paused mapping for the parents makes the wait last.
	{
		name: "late parent", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		others: []flush.Mapping{dirtyUsers},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(valid(1, 1), orphan(3, 2))), want: jobState{
				items: "1=1 2=0", dirty: 2, waiting: 1, held: 1, paused: "users",
			}},
			{do: resume("users"), want: jobState{items: "1=1 2=0 3=2"}},
		},
	},
	{
		name: "late parent holds up its row", feeds: []feed{takenList, takenStream}, write: flush.Upsert,
		others: []flush.Mapping{dirtyUsers},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(orphan(3, 1), valid(1, 2))), want: jobState{
				items: "1=2 2=0", dirty: 1, held: 1, busy: 1, paused: "users",
				stored: []deadLetter{{orphan(3, 1), waitsForRow}},
			}},
			// The newer entry waits, and then replaces the orphan in their common retry.
			{do: send(valid(3, 3), valid(2, 4)), want: jobState{items: "1=2 2=4 3=3", dirty: 1, held: 1, paused: "users"}},
			{do: send(orphan(4, 5)), want: jobState{
				items: "1=2 2=4 3=3", dirty: 1, held: 1, busy: 1, paused: "users",
				stored: []deadLetter{{orphan(4, 5), waitsForRow}},
			}},
			{do: inOrder(takeOver, resume("users"), send(valid(4, 6))), want: jobState{items: "1=2 2=4 3=3 4=6"}},
		},
	},
	{
		name: "late parent is overtaken", feeds: []feed{takenCounters}, write: flush.Upsert,
		others: []flush.Mapping{dirtyUsers},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(orphan(3, 1))), want: jobState{
				items: "1=0 2=0", dirty: 1, held: 1, busy: 1, paused: "users",
				stored: []deadLetter{{orphan(3, 1), waitsForRow}},
			}},
			{do: send(orphan(3, 2), valid(1, 3)), want: jobState{
				items: "1=3 2=0", dirty: 1, held: 1, busy: 2, paused: "users",
				stored: []deadLetter{{orphan(3, 1), waitsForRow}, {orphan(3, 2), waitsForRow}},
			}},
			{do: resume("users"), want: jobState{items: "1=3 2=0 3=3"}},
		},
	},
	{
		name: "late parent is overtaken", feeds: []feed{appendedList}, others: []flush.Mapping{dirtyUsers},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(orphan(1, 1), valid(1, 2))), want: jobState{
				items: "1=0 2=0", log: "1=2", dirty: 1, held: 1, busy: 1, paused: "users",
				stored: []deadLetter{{orphan(1, 1), waitsForRow}},
			}},
			{do: resume("users"), want: jobState{items: "1=0 2=0", log: "1=2 1=1"}},
		},
	},
	{
		name: "late parent holds up the list", feeds: []feed{sqlUpserts}, others: []flush.Mapping{dirtyUsers},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(valid(1, 1), orphan(3, 2), valid(1, 3))), want: jobState{
				items: "1=1 2=0", dirty: 1, held: 1, busy: 2, paused: "users",
				stored: []deadLetter{{orphan(3, 2), waitsForRow}, {valid(1, 3), waitsForLock}},
			}},
			{do: inOrder(resume("users"), send(valid(3, 4))), want: jobState{items: "1=13 2=0 3=24"}},
		},
	},
	{
		name: "delete behind a late parent", feeds: []feed{takenList}, write: flush.Upsert,
		others: []flush.Mapping{dirtyUsers, itemRemovals},
		steps: []fateStep{
			{do: inOrder(pause("users"), setUser9("9"), send(orphan(3, 1))), want: jobState{
				items: "1=0 2=0", dirty: 1, held: 1, busy: 1, paused: "users",
				stored: []deadLetter{{orphan(3, 1), waitsForRow}},
			}},
			{do: push("removals", "3", "2"), want: jobState{
				items: "1=0", dirty: 1, held: 1, busy: 2, paused: "users",
				stored: []deadLetter{{orphan(3, 1), waitsForRow}, {"removals list removals 3", waitsForLock}},
			}},
			{do: resume("users"), want: jobState{items: "1=0"}},
		},
	},
	{
		name: "parent from the application", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		steps: []fateStep{
			{do: send(orphan(3, 1)), onePass: true, want: jobState{items: "1=0 2=0", dirty: 1, waiting: 1}},
			{do: exec(insertUser9), want: jobState{items: "1=0 2=0 3=1"}},
		},
	},
	{
		name: "parent from the application", feeds: []feed{takenList, takenStream}, write: flush.Upsert,
		steps: []fateStep{
			{do: send(orphan(3, 1)), onePass: true, want: jobState{
				items: "1=0 2=0", busy: 1, stored: []deadLetter{{orphan(3, 1), waitsForRow}},
			}},
			{do: inOrder(exec(insertUser9), send(valid(3, 2))), want: jobState{items: "1=0 2=0 3=2"}},
		},
	},

	// A foreign key whose parent row never arrives.
	{
		name: "no parent", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(orphan(3, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 1, parkedKeys: []deadLetter{{orphan(3, 1), lacksOwner}},
			}},
		},
	},
	{
		name: "no parent", feeds: []feed{takenList, takenStream, takenCounters}, write: flush.Upsert, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(orphan(3, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 1, stored: []deadLetter{{orphan(3, 1), lacksOwner}},
			}},
			{do: inOrder(exec(insertUser9), retryParked), want: jobState{items: "1=2 2=0 3=1"}},
		},
	},
	{
		name: "no parent", feeds: []feed{sqlUpserts},
		steps: []fateStep{
			{do: send(valid(1, 1), orphan(3, 2), valid(1, 3)), want: jobState{
				items: "1=13 2=0", parked: 1, stored: []deadLetter{{orphan(3, 2), sqlLacksOwner}},
			}},
		},
	},
	{
		name: "no parent", feeds: tableFeeds, write: flush.Upsert, noRow: flush.NoRowDrop,
		steps: []fateStep{
			{do: send(orphan(3, 1), valid(1, 2)), want: jobState{items: "1=2 2=0", dropped: 1}},
		},
	},
	{
		name: "no parent, then an automatic retry", feeds: []feed{appendedList}, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(orphan(1, 1), valid(1, 2)), want: jobState{
				items: "1=0 2=0", log: "1=2", parked: 1, stored: []deadLetter{{orphan(1, 1), lacksOwner}},
			}},
			{do: exec(insertUser9), want: jobState{items: "1=0 2=0", log: "1=2 1=1"}},
		},
	},
	{
		name: "parked parent", feeds: []feed{takenList}, write: flush.Upsert, noRow: flush.NoRowDrop,
		others: []flush.Mapping{dirtyUsers}, isSlow: true,
		steps: []fateStep{
			{do: inOrder(setUser9("x"), send(orphan(3, 1), valid(1, 2))), want: jobState{
				items: "1=2 2=0", parked: 2, stored: []deadLetter{{orphan(3, 1), ownerIsParked}},
				parkedKeys: []deadLetter{{"users user:9", isInvalid}},
			}},
		},
	},
	{
		name: "parked parent", feeds: []feed{dirtyHashes}, write: flush.Upsert, noRow: flush.NoRowDrop,
		others: []flush.Mapping{dirtyUsers}, isSlow: true,
		steps: []fateStep{
			{do: inOrder(setUser9("x"), send(orphan(3, 1), valid(1, 2))), want: jobState{
				items: "1=2 2=0", parked: 2,
				parkedKeys: []deadLetter{{orphan(3, 1), ownerIsParked}, {"users user:9", isInvalid}},
			}},
		},
	},

	// An update that finds no row.
	{
		name: "no row", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Update, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(3, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 1, parkedKeys: []deadLetter{{valid(3, 1), lacksItem3}},
			}},
			{do: inOrder(exec(insertItem3), retryParked), want: jobState{items: "1=2 2=0 3=1"}},
		},
	},
	{
		name: "no row", feeds: []feed{takenList, takenStream}, write: flush.Update, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(3, 1), valid(1, 2), valid(3, 3)), want: jobState{
				items: "1=2 2=0", parked: 2, stored: []deadLetter{{valid(3, 1), lacksItem3}, {valid(3, 3), lacksItem3}},
			}},
			{do: inOrder(exec(insertItem3), retryParked), want: jobState{items: "1=2 2=0 3=3"}},
		},
	},
	{
		name: "no row sums its deltas", feeds: []feed{takenCounters}, write: flush.Update, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(3, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 1, stored: []deadLetter{{valid(3, 1), lacksItem3}},
			}},
			{do: send(valid(3, 3)), want: jobState{
				items: "1=2 2=0", parked: 1, stored: []deadLetter{{valid(3, 4), lacksItem3}},
			}},
			{do: inOrder(exec(insertItem3), retryParked), want: jobState{items: "1=2 2=0 3=4"}},
		},
	},
	{
		name: "no row", feeds: []feed{sqlUpdates}, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(3, 1), valid(1, 2), valid(3, 3)), want: jobState{
				items: "1=2 2=0", parked: 2, stored: []deadLetter{{valid(3, 1), lacksRowOfSQL}, {valid(3, 3), lacksRowOfSQL}},
			}},
			{do: inOrder(exec(insertItem3), retryParked), want: jobState{items: "1=2 2=0 3=13"}},
		},
	},
	{
		name: "no row still runs the other statements", feeds: []feed{sqlLoggedUpdates}, noRow: flush.NoRowDrop,
		others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: send(valid(3, 1)), want: jobState{items: "1=0 2=0", log: "3=1", dropped: 1}},
			{do: send(valid(1, 2)), want: jobState{items: "1=2 2=0", log: "3=1 1=2", dropped: 1}},
		},
	},
	{
		name: "no row", feeds: tableFeeds, write: flush.Update, noRow: flush.NoRowDrop,
		steps: []fateStep{
			{do: send(valid(3, 1)), want: jobState{items: "1=0 2=0", dropped: 1}},
			{do: send(valid(4, 2), valid(1, 3)), want: jobState{items: "1=3 2=0", dropped: 2}},
		},
	},
	{
		name: "late row", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Update, others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: inOrder(pause("new"), push("new", "3:1"), send(valid(1, 1), valid(3, 2))), want: jobState{
				items: "1=1 2=0", dirty: 2, waiting: 1, held: 1, paused: "new",
			}},
			{do: resume("new"), want: jobState{items: "1=1 2=0 3=2"}},
		},
	},
	{
		name: "late row", feeds: []feed{takenList, takenStream}, write: flush.Update, others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: inOrder(pause("new"), push("new", "3:1"), send(valid(3, 1), valid(1, 2))), want: jobState{
				items: "1=2 2=0", dirty: 1, held: 1, busy: 1, paused: "new",
				stored: []deadLetter{{valid(3, 1), waitsForRow}},
			}},
			{do: inOrder(exec(insertItem3), send(valid(3, 3))), want: jobState{
				items: "1=2 2=0 3=3", dirty: 1, held: 1, paused: "new",
			}},
		},
	},
	{
		name: "late row", feeds: []feed{takenCounters}, write: flush.Update, others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: inOrder(pause("new"), push("new", "3:1"), send(valid(3, 1))), want: jobState{
				items: "1=0 2=0", dirty: 1, held: 1, busy: 1, paused: "new",
				stored: []deadLetter{{valid(3, 1), waitsForRow}},
			}},
			{do: inOrder(resume("new"), send(valid(3, 2))), want: jobState{items: "1=0 2=0 3=3"}},
		},
	},
	{
		name: "late row holds up only itself", feeds: []feed{sqlUpdates}, others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: inOrder(pause("new"), push("new", "3:1"), send(valid(3, 1), valid(1, 2))), want: jobState{
				items: "1=2 2=0", dirty: 1, held: 1, busy: 1, paused: "new",
				stored: []deadLetter{{valid(3, 1), waitsForRow}},
			}},
			{do: send(valid(3, 3), valid(1, 4)), want: jobState{
				items: "1=24 2=0", dirty: 1, held: 1, busy: 2, paused: "new",
				stored: []deadLetter{{valid(3, 1), waitsForRow}, {valid(3, 3), waitsForRow}},
			}},
			{do: inOrder(resume("new"), send(valid(3, 5))), want: jobState{items: "1=24 2=0 3=135"}},
		},
	},
	{
		name: "late row holds up the list", feeds: []feed{sqlLoggedUpdates}, others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: inOrder(pause("new"), push("new", "3:1"), send(valid(1, 1), valid(3, 2), valid(1, 3))), want: jobState{
				items: "1=1 2=0", log: "1=1", dirty: 1, held: 1, busy: 2, paused: "new",
				stored: []deadLetter{{valid(3, 2), waitsForRow}, {valid(1, 3), waitsForLock}},
			}},
			{do: inOrder(resume("new"), send(valid(2, 4))), want: jobState{items: "1=13 2=4 3=2", log: "1=1 3=2 1=3 2=4"}},
		},
	},
	{
		name: "parked insert", feeds: []feed{takenList}, write: flush.Update, noRow: flush.NoRowDrop,
		others: []flush.Mapping{newItems},
		steps: []fateStep{
			{do: push("new", "3:2"), want: jobState{
				items: "1=0 2=0", parked: 1, stored: []deadLetter{{"new list new 3:2", bannedInItem}},
			}},
			{do: send(valid(3, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 2,
				stored: []deadLetter{{"new list new 3:2", bannedInItem}, {valid(3, 1), insertIsParked}},
			}},
		},
	},

	// A change that the database rejects, or that has an invalid value. An operator then retries or drops it.
	{
		name: "rejected", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		steps: []fateStep{
			{do: send(valid(1, 1), banned(3, 2), valid(2, 3)), want: jobState{
				items: "1=1 2=3", parked: 1, parkedKeys: []deadLetter{{banned(3, 2), bannedInItem}},
			}},
			{do: retryParked, want: jobState{
				items: "1=1 2=3", parked: 1, parkedKeys: []deadLetter{{banned(3, 2), bannedInItem}},
			}},
			{do: dropParked, want: jobState{items: "1=1 2=3"}},
		},
	},
	{
		name: "rejected", feeds: []feed{takenList, takenStream, takenCounters}, write: flush.Upsert,
		steps: []fateStep{
			{do: send(valid(1, 1), banned(3, 2), valid(2, 3)), want: jobState{
				items: "1=1 2=3", parked: 1, stored: []deadLetter{{banned(3, 2), bannedInItem}},
			}},
			{do: retryParked, want: jobState{
				items: "1=1 2=3", parked: 1, stored: []deadLetter{{banned(3, 2), bannedInItem}},
			}},
			{do: send(valid(3, 4)), want: jobState{
				items: "1=1 2=3 3=4", parked: 1, stored: []deadLetter{{banned(3, 2), bannedInItem}},
			}},
			{do: dropParked, want: jobState{items: "1=1 2=3 3=4"}},
		},
	},
	{
		name: "rejected", feeds: []feed{sqlUpdates, sqlUpserts},
		steps: []fateStep{
			{do: send(valid(1, 1), banned(1, 2), valid(1, 3)), want: jobState{
				items: "1=13 2=0", parked: 1, stored: []deadLetter{{banned(1, 2), bannedInSQL}},
			}},
		},
	},
	{
		name: "rejected", feeds: []feed{appendedList},
		steps: []fateStep{
			{do: send(valid(2, 1), banned(1, 2), valid(1, 3), banned(2, 4), valid(2, 5)), want: jobState{
				items: "1=0 2=0", log: "2=1 1=3 2=5", parked: 2,
				stored: []deadLetter{{banned(1, 2), bannedInLog}, {banned(2, 4), bannedInLog}},
			}},
		},
	},
	{
		name: "drop of an entry that could be written", feeds: []feed{takenList, takenStream, takenCounters},
		write: flush.Update, noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(3, 1)), want: jobState{
				items: "1=0 2=0", parked: 1, stored: []deadLetter{{valid(3, 1), lacksItem3}},
			}},
			{do: inOrder(exec(insertItem3), dropParked), want: jobState{items: "1=0 2=0 3=0"}},
		},
	},
	{
		name: "invalid value", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		steps: []fateStep{
			{do: send(invalid(1, 1), valid(2, 2)), want: jobState{
				items: "1=0 2=2", parked: 1, parkedKeys: []deadLetter{{invalid(1, 1), isInvalid}},
			}},
			{do: dropParked, want: jobState{items: "1=0 2=2"}},
		},
	},
	{
		name: "invalid value", feeds: []feed{takenList, takenStream, sqlUpdates}, write: flush.Update,
		steps: []fateStep{
			{do: send(invalid(1, 1), valid(1, 2)), want: jobState{
				items: "1=2 2=0", parked: 1, stored: []deadLetter{{invalid(1, 1), isInvalid}},
			}},
			{do: retryParked, want: jobState{
				items: "1=2 2=0", parked: 1, stored: []deadLetter{{invalid(1, 1), isInvalid}},
			}},
			{do: dropParked, want: jobState{items: "1=2 2=0"}},
		},
	},

	// A paused mapping.
	{
		name: "paused by an operator", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: inOrder(pause("items"), send(valid(1, 1))), want: jobState{items: "1=0 2=0", dirty: 1, held: 1, paused: "items"}},
			{do: resume("items"), want: jobState{items: "1=1 2=0"}},
		},
	},
	{
		name: "paused with a staged entry", feeds: []feed{takenList, takenStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: inOrder(failBeforeWrite, send(valid(1, 1))), fails: true, want: jobState{items: "1=0 2=0"}},
			{do: inOrder(pause("items"), send(valid(1, 2))), want: jobState{
				items: "1=0 2=0", dirty: 1, held: 1, parked: 1, paused: "items", unconsumed: 1,
				stored: []deadLetter{{valid(1, 1), waitsForResume}},
			}},
			{do: resume("items"), want: jobState{items: "1=2 2=0"}},
		},
	},
	{
		name: "paused by a schema error", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(1, 1)), want: jobState{items: "1=1 2=0"}},
			{do: inOrder(exec(hideOwner), send(valid(2, 2))), want: jobState{items: "1=1 2=0", dirty: 1, held: 1, paused: "items"}},
			{do: inOrder(exec(restoreOwner), resume("items")), want: jobState{items: "1=1 2=2"}},
		},
	},
	{
		name: "paused by a schema error", feeds: []feed{takenList, takenStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(1, 1)), want: jobState{items: "1=1 2=0"}},
			{do: inOrder(exec(hideOwner), send(valid(2, 2), invalid(1, 3))), want: jobState{
				items: "1=1 2=0", parked: 2, paused: "items",
				stored: []deadLetter{{valid(2, 2), waitsForResume}, {invalid(1, 3), isInvalid}},
			}},
			{do: inOrder(exec(restoreOwner), resume("items"), send(valid(2, 4))), want: jobState{
				items: "1=1 2=4", parked: 1, stored: []deadLetter{{invalid(1, 3), isInvalid}},
			}},
		},
	},

	// A transaction finds no row for item 3, and then fails on another mapping's entry. If the application inserts that
	// row before the next attempt, the first result is obsolete.
	{
		name: "rollback by a rejected row", feeds: []feed{takenList, takenStream, takenCounters, sqlUpdates},
		write: flush.Update, others: []flush.Mapping{logEntries},
		steps: []fateStep{
			firstWrite,
			{do: inOrder(afterRollback(insertItem3), send(valid(3, 2), valid(1, 3)), push("log", "1:2:4")), want: jobState{
				items: "1=3 2=1 3=2", parked: 1, stored: []deadLetter{{"log list log 1:2:4", bannedInLog}},
			}},
		},
	},
	{
		name: "rollback by a rejected row", feeds: []feed{dirtyHashes}, write: flush.Update,
		others: []flush.Mapping{dirtyLog},
		steps: []fateStep{
			{do: inOrder(afterRollback(insertItem3), send(valid(3, 1), valid(1, 2)), setBannedLog), want: jobState{
				items: "1=2 2=0 3=1", parked: 1, parkedKeys: []deadLetter{{"log log:1", bannedInLog}},
			}},
		},
	},
	{
		name: "rollback at commit", feeds: []feed{takenList, takenStream, takenCounters, sqlUpdates},
		write: flush.Update, others: []flush.Mapping{logEntries},
		steps: []fateStep{
			firstWrite,
			{do: inOrder(afterRollback(insertItem3), send(valid(3, 2), valid(1, 3)), push("log", "1:9:4")), want: jobState{
				items: "1=3 2=1 3=2", parked: 1, stored: []deadLetter{{"log list log 1:9:4", lacksOwner}},
			}},
		},
	},
	{
		name: "rollback of a sum", feeds: []feed{takenCounters}, write: flush.Update, noRow: flush.NoRowPark,
		others: []flush.Mapping{logEntries},
		steps: []fateStep{
			{do: send(valid(3, 1)), want: jobState{
				items: "1=0 2=0", parked: 1, stored: []deadLetter{{valid(3, 1), lacksItem3}},
			}},
			{do: inOrder(send(valid(3, 2)), push("log", "1:9:3")), want: jobState{
				items: "1=0 2=0", parked: 2,
				stored: []deadLetter{{valid(3, 3), lacksItem3}, {"log list log 1:9:3", lacksOwner}},
			}},
			{do: inOrder(afterRollback(insertItem3), send(valid(3, 4), valid(1, 5)), push("log", "1:9:6")), want: jobState{
				items: "1=5 2=0 3=4", parked: 3,
				stored: []deadLetter{
					{valid(3, 3), lacksItem3}, {"log list log 1:9:3", lacksOwner}, {"log list log 1:9:6", lacksOwner},
				},
			}},
		},
	},
	{
		name: "rollback counts a drop once", feeds: []feed{takenList, takenStream, takenCounters},
		write: flush.Update, noRow: flush.NoRowDrop, others: []flush.Mapping{logEntries},
		steps: []fateStep{
			firstWrite,
			{do: inOrder(send(valid(3, 2), valid(1, 3)), push("log", "1:2:4")), want: jobState{
				items: "1=3 2=1", parked: 1, dropped: 1, stored: []deadLetter{{"log list log 1:2:4", bannedInLog}},
			}},
		},
	},
	{
		name: "rollback with a lost response", feeds: []feed{takenList, takenStream, takenCounters},
		write: flush.Update, noRow: flush.NoRowPark, others: []flush.Mapping{logEntries},
		steps: []fateStep{
			firstWrite,
			{
				do: inOrder(failAfterWrite, send(valid(3, 2), valid(1, 3)), push("log", "1:2:4")), fails: true,
				want: jobState{items: "1=0 2=1"},
			},
			{do: exec(insertItem3), want: jobState{
				items: "1=3 2=1 3=2", parked: 1, stored: []deadLetter{{"log list log 1:2:4", bannedInLog}},
			}},
		},
	},

	// A lost connection leaves it unknown whether the transaction has committed.
	{
		name: "lost before the commit", feeds: []feed{takenList, takenStream, takenCounters, sqlUpdates}, write: flush.Update,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: inOrder(failBeforeWrite, send(valid(3, 1), valid(1, 2))), fails: true, want: jobState{items: "1=0 2=0"}},
			{do: exec(insertItem3), want: jobState{items: "1=2 2=0 3=1"}},
		},
	},
	{
		name: "lost after the commit", feeds: []feed{dirtyHashes, dirtyStream}, write: flush.Update,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: inOrder(failAfterWrite, send(valid(1, 1))), fails: true, want: jobState{items: "1=1 2=0", dirty: 1}},
			{want: jobState{items: "1=1 2=0"}},
		},
	},
	{
		name: "lost after the commit", feeds: []feed{takenList, takenStream, takenCounters}, write: flush.Update,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: inOrder(failAfterWrite, send(valid(3, 1), valid(1, 2))), fails: true, want: jobState{
				items: "1=2 2=0", stored: []deadLetter{{valid(3, 1), lacksItem3}},
			}},
			{want: jobState{items: "1=2 2=0", parked: 1, stored: []deadLetter{{valid(3, 1), lacksItem3}}}},
		},
	},
	{
		name: "in doubt after a restore", feeds: []feed{takenList, takenStream}, write: flush.Upsert,
		noRow: flush.NoRowPark,
		steps: []fateStep{
			{do: send(valid(1, 1)), want: jobState{items: "1=1 2=0"}},
			{do: inOrder(failBeforeWrite, send(valid(2, 2))), fails: true, want: jobState{items: "1=1 2=0"}},
			{do: inOrder(backUpStagingLog, send(valid(2, 3))), want: jobState{items: "1=1 2=3"}},
			{do: restoreStagingLog, want: jobState{
				items: "1=1 2=3", parked: 1, stored: []deadLetter{{valid(2, 2), isInDoubt}},
			}},
			{do: dropParked, want: jobState{items: "1=1 2=3"}},
		},
	},
}

// An itemChange sets or increments the column n of an item. Its owner decides whether it can be written.
type itemChange struct {
	id, n int
	owner string
}

func valid(id, n int) itemChange   { return itemChange{id: id, n: n, owner: "1"} }
func banned(id, n int) itemChange  { return itemChange{id: id, n: n, owner: "2"} } // violates a CHECK
func orphan(id, n int) itemChange  { return itemChange{id: id, n: n, owner: "9"} } // violates a foreign key
func invalid(id, n int) itemChange { return itemChange{id: id, n: n, owner: "x"} } // isn't an integer

const (
	insertUser9  = "INSERT INTO users (id) VALUES (9)"
	insertItem3  = "INSERT INTO item VALUES (3, 1, 0)"
	hideOwner    = "ALTER TABLE item RENAME COLUMN owner TO hidden"
	restoreOwner = "ALTER TABLE item RENAME COLUMN hidden TO owner"
)

func createFateTables(env *flushtest.Env) {
	const notBanned = "CONSTRAINT not_banned CHECK (owner <> 2)"
	serial := "integer"
	if env.Database.Kind == sqlfence.Postgres {
		serial = "serial"
	}
	env.Exec(
		"CREATE TABLE users (id bigint PRIMARY KEY, owner bigint)",
		"CREATE TABLE item (id bigint PRIMARY KEY, owner bigint REFERENCES users, n bigint DEFAULT 0, "+notBanned+")",
		"CREATE TABLE log (seq "+serial+" PRIMARY KEY, id bigint, "+
			"owner bigint REFERENCES users DEFERRABLE INITIALLY DEFERRED, n bigint, "+notBanned+")",
		"INSERT INTO users (id) VALUES (1), (2)",
		"INSERT INTO item VALUES (1, 1, 0), (2, 1, 0)",
	)
}

// A feed is a way for item changes to reach the database. Its mapping is named "items". The templates have the
// placeholders {id}, {owner} and {n}.
type feed struct {
	name    string
	mapping flush.Mapping
	command string // a template: the Redis key, the command and its arguments
	letter  string // a template: how the dead-letter queue identifies the change
}

// policies returns the no_row settings to test. Custom SQL needs one only if it begins with an UPDATE.
func (f feed) policies(only flush.NoRow) []flush.NoRow {
	switch {
	case len(f.mapping.SQL) > 0 && !strings.HasPrefix(f.mapping.SQL[0], "UPDATE"):
		return []flush.NoRow{""}
	case only != "":
		return []flush.NoRow{only}
	default:
		return []flush.NoRow{flush.NoRowPark, flush.NoRowDrop}
	}
}

func (c itemChange) expand(template string) string {
	return strings.NewReplacer("{id}", fmt.Sprint(c.id), "{owner}", c.owner, "{n}", fmt.Sprint(c.n)).Replace(template)
}

var (
	itemKey      = flushtest.Columns("id int64")
	itemColumns  = flushtest.Overwritten("owner int64", "n int64")
	itemValues   = flushtest.Columns("id int64", "owner int64", "n int64")
	itemElements = &flush.Each{Value: "{id}:{owner}:{n}", Oldest: flush.Left}

	dirtyHashes = feed{
		name: "dirty hash", command: "item:{id} HSET owner {owner} n {n}", letter: "items item:{id}",
		mapping: flush.Mapping{
			Keys: "item:{id}", Table: "item", Key: itemKey, Columns: itemColumns,
			Absent: flush.AbsentNull, Missing: flush.Keep,
		},
	}
	dirtyStream = feed{
		name: "dirty stream", command: "items XADD {n}-0 item {id} owner {owner} n {n}", letter: "items items {n}-0",
		mapping: flush.Mapping{
			Keys: "items", Source: flush.Streams, Table: "item", Key: flushtest.Columns("id int64 item"),
			Columns: itemColumns, Absent: flush.AbsentNull, Missing: flush.Keep,
		},
	}

	// The last write wins, so the entries for a row must stay in order.
	takenList = listFeed("consumed list", flush.Mapping{
		Table: "item", Key: itemKey, Columns: itemColumns, Absent: flush.AbsentNull,
	})
	takenStream = feed{
		name: "consumed stream", command: dirtyStream.command,
		letter: `items stream items {n}-0 "item" "{id}" "owner" "{owner}" "n" "{n}"`,
		mapping: flush.Mapping{
			Keys: "items", Source: flush.Streams, Take: true, Table: "item", Key: flushtest.Columns("id int64 item"),
			Columns: itemColumns, Absent: flush.AbsentNull,
		},
	}

	// These entries can be written in any order.
	takenCounters = feed{
		name: "consumed counters", command: "items HINCRBY {id}:{owner} {n}", letter: "items field items {id}:{owner} {n}",
		mapping: flush.Mapping{
			Keys: "items", Each: &flush.Each{Name: "{id}:{owner}"}, Take: true, Table: "item", Key: itemKey,
			Columns: []flush.Column{
				{Name: "owner", Type: flush.Int64, Merge: flush.First},
				{Name: "n", Field: "value", Type: flush.Int64, Merge: flush.Add},
			},
			Absent: flush.AbsentNull,
		},
	}
	appendedList = listFeed("appended list", flush.Mapping{
		Table: "log", Write: flush.Insert, Columns: itemValues, Absent: flush.AbsentNull,
	})

	sqlUpdates = listFeed("sql update", flush.Mapping{
		Values: itemValues,
		SQL:    []string{"UPDATE item SET owner = :owner, n = 10 * n + :n WHERE id = :id"},
	})
	sqlLoggedUpdates = listFeed("sql with two statements", flush.Mapping{
		Values: itemValues,
		SQL:    []string{sqlUpdates.mapping.SQL[0], "INSERT INTO log (id, owner, n) VALUES (:id, :owner, :n)"},
	})
	sqlUpserts = listFeed("sql upsert", flush.Mapping{
		Values: itemValues,
		SQL: []string{"INSERT INTO item VALUES (:id, :owner, :n) " +
			"ON CONFLICT (id) DO UPDATE SET owner = excluded.owner, n = 10 * item.n + excluded.n"},
	})

	// tableFeeds write to item with generated statements.
	tableFeeds = []feed{dirtyHashes, dirtyStream, takenList, takenStream, takenCounters}
)

// listFeed makes a mapping consume the list "items".
func listFeed(name string, m flush.Mapping) feed {
	m.Keys = "items"
	m.Source = flush.Lists
	m.Each = itemElements
	m.Take = true
	return feed{name: name, mapping: m, command: "items RPUSH {id}:{owner}:{n}", letter: "items list items {id}:{owner}:{n}"}
}

// The mappings that a case can add to its feed.
var (
	dirtyUsers = flush.Mapping{
		Keys: "user:{id}", Table: "users", Key: itemKey, Columns: flushtest.Overwritten("owner int64"),
		Write: flush.Upsert, NoRow: flush.NoRowPark, Absent: flush.AbsentNull, Missing: flush.Keep,
	}
	newItems = flush.Mapping{
		Name: "new", Keys: "new", Source: flush.Lists, Each: &flush.Each{Value: "{id}:{owner}", Oldest: flush.Left},
		Take: true, Table: "item", Key: itemKey, Columns: flushtest.Columns("owner int64"),
		Write: flush.Insert, NoRow: flush.NoRowPark, Absent: flush.AbsentNull,
	}
	itemRemovals = flush.Mapping{
		Name: "removals", Keys: "removals", Source: flush.Lists, Each: &flush.Each{Value: "{id}", Oldest: flush.Left},
		Take: true, Values: itemKey, SQL: []string{"DELETE FROM item WHERE id = :id"},
	}
	dirtyLog = flush.Mapping{
		Keys: "log:{seq}", Table: "log", Key: flushtest.Columns("seq int64"), Columns: flushtest.Overwritten("owner int64"),
		Write: flush.Upsert, NoRow: flush.NoRowPark, Absent: flush.AbsentNull, Missing: flush.Keep,
	}
	logEntries = flush.Mapping{
		Keys: "log", Source: flush.Lists, Each: itemElements, Take: true, Table: "log", Columns: itemValues,
		Write: flush.Insert, NoRow: flush.NoRowPark, Absent: flush.AbsentNull,
	}
)

// A fateAction is something that the application, an operator or the network does between passes.
type fateAction func(r *fateRun)

// inOrder combines actions.
func inOrder(actions ...fateAction) fateAction {
	return func(r *fateRun) {
		for _, act := range actions {
			act(r)
		}
	}
}

func send(changes ...itemChange) fateAction {
	return func(r *fateRun) {
		for _, c := range changes {
			words := strings.Fields(c.expand(r.feed.command))
			r.env.DoMarked(words[0], words[1], words[2:]...)
		}
	}
}

func push(list string, elements ...string) fateAction {
	return func(r *fateRun) { r.env.DoMarked(list, "RPUSH", elements...) }
}

func setUser9(owner string) fateAction {
	return func(r *fateRun) { r.env.SetMarked("user:9", "owner", owner) }
}

func setBannedLog(r *fateRun) { r.env.SetMarked("log:1", "owner", "2") }

func exec(statement string) fateAction { return func(r *fateRun) { r.env.Exec(statement) } }
func pause(mapping string) fateAction  { return func(r *fateRun) { pauseMapping(r.env, mapping) } }
func resume(mapping string) fateAction { return func(r *fateRun) { r.env.Resume(mapping) } }

// afterRollback runs a statement right after the next transaction that fails with changes of two mappings.
func afterRollback(statement string) fateAction {
	return func(r *fateRun) { r.afterRollback = statement }
}

func lockItem1(r *fateRun) { r.appTx = r.env.HoldLocks("SELECT FROM item WHERE id = 1 FOR UPDATE") }
func unlock(r *fateRun)    { r.env.RequireNoError(r.appTx.Commit()) }

func failBeforeWrite(r *fateRun) { r.sink.nextFault = lostBeforeWrite }
func failAfterWrite(r *fateRun)  { r.sink.nextFault = lostAfterWrite }

// stagingLogKey holds the entries that were consumed, until their commit is acknowledged.
const stagingLogKey = "lockkeeper:flush:{" + flushtest.JobName + "}:parcels"

func backUpStagingLog(r *fateRun) { r.stagingLog = r.env.Do("DUMP", stagingLogKey) }

// restoreStagingLog reverts Redis to the backup, lets a worker notice that, and accepts the restore.
func restoreStagingLog(r *fateRun) {
	r.env.Do("RESTORE", stagingLogKey, 0, r.stagingLog, "REPLACE")
	r.stepper.retryAll(1)
	r.env.RequireNoError(r.env.NewEngine(r.env.Conn, nil).AcceptRestored(r.env.T.Context()))
}

func retryParked(r *fateRun) { r.env.RetryParked(r.env.AllParked()...) }

func dropParked(r *fateRun) {
	_, err := r.env.NewEngine(r.env.Conn, nil).DropParked(r.env.T.Context(), r.env.AllParked()...)
	r.env.RequireNoError(err)
}

// takeOver starts a new worker, which knows only what Redis and the database have stored.
func takeOver(r *fateRun) {
	var sink flush.Sink = r.env.Sink
	if r.sink != nil {
		sink = r.sink
	}
	engine, err := flush.New(r.env.Conn, sink, r.env.Config)
	r.env.RequireNoError(err)

	next := newStepper(r.env, r.env.Begin(engine))
	if r.stepper != nil {
		next.total = r.stepper.total
	}
	r.stepper = next
}

// A fateRun is one run of a case.
type fateRun struct {
	env     *flushtest.Env
	feed    feed
	stepper *stepper

	sink          *faultySink // nil unless a step fails
	appTx         *sql.Tx     // holds the application's lock
	afterRollback string      // a statement
	stagingLog    any         // a backup
}

func newFateRun(t *testing.T, tt fateCase, source feed, noRow flush.NoRow) *fateRun {
	m := source.mapping
	m.Name = "items"
	m.NoRow = noRow
	if len(m.SQL) == 0 {
		m.Write = cmp.Or(m.Write, tt.write)
	}

	database := storetest.NewDatabase(t, cmp.Or(tt.database, "SQLite"))
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), append([]flush.Mapping{m}, tt.others...)...)
	createFateTables(env)

	r := &fateRun{env: env, feed: source}
	for _, step := range tt.steps {
		if step.fails {
			r.sink = &faultySink{SQL: env.Sink}
		}
	}
	env.Config.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	env.Config.Batch = 100 // on a busy machine, the worker would choose smaller transactions
	env.Config.Trace.Transaction = func(tx flush.TransactionTrace) {
		if tx.Err != nil && len(tx.Tables) > 1 {
			env.Exec(r.afterRollback)
			r.afterRollback = ""
		}
	}
	takeOver(r)
	return r
}

// check runs a step. Its first pass keeps the retry delays, so new entries arrive while older ones are still waiting.
func (r *fateRun) check(number int, step fateStep) {
	t := r.env.T
	if step.do != nil {
		step.do(r)
	}
	want := r.describeLetters(step.want)

	err := r.stepper.pass()
	if step.fails {
		require.ErrorIs(t, err, driver.ErrBadConn)
	} else {
		require.NoError(t, err)
	}
	isTemporary := step.fails || step.onePass
	if !isTemporary && r.passUntil(want) {
		r.stepper.retryAll(2) // the state must last
		r.passUntil(want)
	}

	if got := r.observe(); !reflect.DeepEqual(got, want) {
		t.Fatalf("step %d:\ngot  %+v\nwant %+v", number, got, want)
	}
	require.Equal(t, r.afterRollback, "", "no transaction with two mappings was rolled back")
}

// passUntil retries until the job is in a state, and reports whether it got there. It counts passes rather than time,
// so that a busy machine gets longer. The slow passes sleep for 16 seconds in total, for delays that can't be skipped.
func (r *fateRun) passUntil(want jobState) bool {
	const slowPasses = 40
	for i := range passesToParkOrphan + slowPasses {
		if reflect.DeepEqual(r.observe(), want) {
			return true
		}
		time.Sleep(time.Duration(i-passesToParkOrphan) * 20 * time.Millisecond)
		r.stepper.retryAll(1)
	}
	return false
}

// describeLetters replaces the item changes in a wanted state with the text that observe returns for them.
func (r *fateRun) describeLetters(state jobState) jobState {
	describe := func(letters []deadLetter) (described []deadLetter) {
		for _, letter := range letters {
			if c, ok := letter.change.(itemChange); ok {
				letter.change = c.expand(r.feed.letter)
			}
			described = append(described, letter)
		}
		return described
	}
	state.stored = describe(state.stored)
	state.parkedKeys = describe(state.parkedKeys)
	return state
}

func (r *fateRun) observe() jobState {
	env := r.env
	status := env.ReadStatus()
	state := jobState{
		items:      strings.Join(flushtest.QueryLines(env.T, env.DB, "SELECT id, n FROM item ORDER BY id", "="), " "),
		log:        strings.Join(flushtest.QueryLines(env.T, env.DB, "SELECT id, n FROM log ORDER BY seq", "="), " "),
		dirty:      status.Dirty,
		waiting:    status.Waiting,
		busy:       status.Busy,
		parked:     status.Parked,
		dropped:    r.stepper.total.Dropped,
		unconsumed: r.countUnconsumed(),
		stored:     r.readStored(),
	}
	for _, held := range status.Held {
		state.held += held.Keys
	}
	for _, p := range status.Pauses {
		state.paused = joinWords(state.paused, p.Table)
	}
	for _, p := range env.AllParked() {
		if !p.Taken {
			cause := storedCause{column: p.Column, code: p.Code, reason: p.Reason}
			state.parkedKeys = append(state.parkedKeys, deadLetter{joinWords(p.Table, p.Key, p.Entry), cause})
		}
	}
	return state
}

func (r *fateRun) countUnconsumed() int {
	m := r.feed.mapping
	if !m.Take {
		return 0
	}
	length := map[flush.Source]string{flush.Lists: "LLEN", flush.Streams: "XLEN"}[m.Source]
	return int(r.env.Do(cmp.Or(length, "HLEN"), m.Keys).(int64))
}

func (r *fateRun) readStored() (letters []deadLetter) {
	env := r.env
	if !slices.ContainsFunc(env.Config.Mappings, func(m flush.Mapping) bool { return m.Take }) {
		return nil // the job has no lockkeeper_parked
	}
	rows, err := env.DB.QueryContext(env.T.Context(),
		"SELECT mapping, kind, redis_key, name, value, waits, column_name, code, reason FROM lockkeeper_parked ORDER BY id")
	env.RequireNoError(err)
	defer rows.Close()

	for rows.Next() {
		var mapping, kind, key, name, value string
		var c storedCause
		env.RequireNoError(rows.Scan(&mapping, &kind, &key, &name, &value, &c.waits, &c.column, &c.code, &c.reason))
		letters = append(letters, deadLetter{joinWords(mapping, kind, key, name, value), c})
	}
	env.RequireNoError(rows.Err())
	return letters
}

// joinWords joins the words that aren't empty.
func joinWords(words ...string) string {
	return strings.Join(strings.Fields(strings.Join(words, " ")), " ")
}

// A faultySink loses its connection once, at a chosen point of a write.
type faultySink struct {
	*flush.SQL
	nextFault connectionFault
}

type connectionFault int

const (
	noConnectionFault connectionFault = iota
	lostBeforeWrite
	lostAfterWrite
)

func (s *faultySink) Claim(ctx context.Context, job string, h sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, h)
	return faultyTerm{term, s}, err
}

type faultyTerm struct {
	flush.Term
	sink *faultySink
}

func (t faultyTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	fault := t.sink.nextFault
	t.sink.nextFault = noConnectionFault
	switch fault {
	case lostBeforeWrite:
		return driver.ErrBadConn
	case lostAfterWrite:
		_ = t.Term.Write(ctx, number, rows) // the response is lost, whether it is a commit or an error
		return driver.ErrBadConn
	default:
		return t.Term.Write(ctx, number, rows)
	}
}
