package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestHiddenTableGetsAdviceToAddPolicy(t *testing.T) {
	pause := flush.Pause{Table: "post", Auto: true, Retries: true, Reason: "row-level security doesn't let this role SELECT any row"}

	state := flushWithStatus(flush.Status{Pauses: []flush.Pause{pause}}).States[0]

	assert.Equal(t, state.Do.String(), "add the policy named in the error")
}

func TestMissingColumnGetsNoAdviceToMigrate(t *testing.T) {
	for _, tt := range []struct{ name, reason string }{
		{name: "table check", reason: `table "post" has no column "views": did you mean "view_count"?`},
		{name: "SQLite insert", reason: "SQL logic error: table post has no column named views (1)"},
		{name: "SQLite update", reason: "SQL logic error: no such column: post.views (1)"},
		{name: "PostgreSQL in German", reason: "FEHLER: Spalte post.views existiert nicht (SQLSTATE 42703)"},
		{name: "lib/pq", reason: `pq: column "views" of relation "post" does not exist`},
		{name: "MariaDB", reason: "Error 1054 (42S22): Unknown column 'views' in 'SET'"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			pause := flush.Pause{Table: "post", Auto: true, Retries: true, Reason: tt.reason}

			state := flushWithStatus(flush.Status{Pauses: []flush.Pause{pause}}).States[0]

			const advice = "add the column to the table, or else edit the config file and restart the workers"
			assert.Equal(t, state.Do.String(), advice)
			assert.Contains(t, state.Decision.Choices[0].When, advice)
			assert.Equal(t, state.Decision.Choices[0].Command, "")
		})
	}
}
