package monitor

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestHiddenTableGetsAdviceToAddPolicy(t *testing.T) {
	pause := flush.Pause{Table: "post", Auto: true, Retries: true, Reason: "row-level security doesn't let this role SELECT any row"}

	state := flushWithStatus(flush.Status{Pauses: []flush.Pause{pause}}).States[0]

	assert.Equal(t, state.Do.String(), "make sure that only the flush uses the role, then add the policy named in the error")
}

func TestPauseForOwnerOffersToForgetItUnderItsOwnPrefix(t *testing.T) {
	for name, tt := range map[string]struct{ prefix, want string }{
		"default prefix": {prefix: "lockkeeper:", want: "lockkeeper flush forget views --redis-ca ca.pem --prefix lockkeeper:"},
		"no prefix":      {prefix: "", want: "lockkeeper flush forget views --redis-ca ca.pem --prefix ''"},
	} {
		t.Run(name, func(t *testing.T) {
			owner := flush.Owner{Job: "views", Prefix: tt.prefix}
			pause := flush.Pause{Table: "post", Auto: true, ChangesMeaning: true, Owner: owner}
			s := flushWithStatus(flush.Status{Pauses: []flush.Pause{pause}})
			s.origin.commands.Flags = []string{"--redis-ca", "ca.pem", "--prefix", "staging:"}

			state := s.describePausedMappings()

			assert.Equal(t, state.Do.Command, "", "neither resume nor forget is safe to paste")
			assert.Equal(t, state.Decision.Choices[1].Command, tt.want)
		})
	}
}

func TestResumingStatesItsCostIfAMappingMayWait(t *testing.T) {
	workerWith := func(after map[string][]string) []flush.Member {
		return []flush.Member{{ID: "web-1/12", Epoch: 1, After: after}}
	}
	for _, tt := range []struct {
		name     string
		members  []flush.Member
		wantCost bool
	}{
		{name: "a mapping comes after it", members: workerWith(map[string][]string{"patches": {"entries"}}), wantCost: true},
		{name: "no worker reports the order", wantCost: true},
		{name: "no order", members: workerWith(nil)},
		{name: "it comes after another", members: workerWith(map[string][]string{"entries": {"users"}})},
	} {
		t.Run(tt.name, func(t *testing.T) {
			status := flush.Status{Epoch: 1, Members: tt.members, Pauses: []flush.Pause{{Table: "entries", Auto: true}}}

			choices := flushWithStatus(status).StateNamed(StateMapping).Decision.Choices

			restart, resume := choices[0].Cost, choices[1].Cost
			for _, cost := range []string{restart, resume} {
				assert.Equal(t, strings.Contains(cost, "discards its waiting changes"), tt.wantCost, cost)
				assert.Equal(t, strings.Contains(cost, "discards nothing"), !tt.wantCost, cost)
			}
			assert.Equal(t, strings.Contains(resume, "can overwrite newer values"), tt.wantCost, resume)
		})
	}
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

			const advice = "set a lock timeout, because ALTER TABLE can block other queries, and add the column to the table; " +
				"or else edit the config file and restart the workers"
			assert.Equal(t, state.Do.String(), advice)
			assert.Contains(t, state.Decision.Choices[0].When, advice)
			assert.Equal(t, state.Decision.Choices[0].Command, "")
		})
	}
}
