package dialect_test

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Without a policy for a command, it finds no row. An UPDATE that reads a column also needs a policy for SELECT:
// https://www.postgresql.org/docs/current/sql-createpolicy.html

// A securedDB has the table t with the row 1 of tenant a, and a role that doesn't own it.
type securedDB struct {
	t           *testing.T
	role        string
	owner, pool *sql.DB
	db          *dialect.DB
	table       *dialect.Table
}

const enableSecurity = "ALTER TABLE t ENABLE ROW LEVEL SECURITY"

func newSecuredDB(t *testing.T) *securedDB {
	t.Helper()
	database := storetest.NewDatabase(t, "PostgreSQL")
	address, err := url.Parse(database.URL)
	require.NoError(t, err)
	s := &securedDB{t: t, role: "r" + address.Path[1:], owner: database.Open(t)}
	s.exec("CREATE ROLE @role LOGIN; CREATE ROLE @role_group ROLE @role; CREATE ROLE @role_other",
		"CREATE TABLE t (id bigint PRIMARY KEY, tenant text, n bigint); INSERT INTO t VALUES (1, 'a', 0)",
		"GRANT ALL ON t TO @role")

	address.User = url.User(s.role)
	s.pool = storetest.Database{Kind: sqlfence.Postgres, URL: address.String()}.Open(t)
	s.db, err = dialect.New(sqlfence.Postgres)
	require.NoError(t, err)
	integer := value.Type{Kind: value.Int64}
	s.table = &dialect.Table{
		Name: "t", Write: dialect.Update, IsTaken: true, KeepsRows: true, PKPrefixWidth: 1,
		Key:     []dialect.Column{{Name: "id", Type: integer}},
		Columns: []dialect.Column{{Name: "n", Type: integer}},
	}
	return s
}

func (s *securedDB) exec(statements ...string) {
	s.t.Helper()
	for _, text := range statements {
		storetest.Exec(s.t, s.owner, strings.ReplaceAll(text, "@role", s.role))
	}
}

func (s *securedDB) update(id int64) error {
	return s.db.InTransaction(s.t.Context(), s.pool, func(tx *sql.Tx) error {
		set := dialect.WriteSet{Rows: [][]any{{id, int64(5)}}}
		_, err := s.db.Apply(s.t.Context(), tx, s.table, set, 1, dialect.Locking{})
		return err
	})
}

func (s *securedDB) statements(texts ...string) *dialect.Statements {
	s.t.Helper()
	statements, err := s.db.ParseStatements(texts, s.table.Key)
	require.NoError(s.t, err)
	return statements
}

func (s *securedDB) run(id int64, texts ...string) error {
	return s.db.InTransaction(s.t.Context(), s.pool, func(tx *sql.Tx) error {
		return s.statements(texts...).Run(s.t.Context(), tx, [][]any{{id}}, dialect.Locking{})
	})
}

// assertHidden checks that err pauses the mapping because of command, or is nil if command is empty.
func (s *securedDB) assertHidden(err error, command, what string) {
	s.t.Helper()
	if command == "" {
		assert.NoError(s.t, err, what)
		return
	}
	assert.ErrorContains(s.t, err, "doesn't let this role "+command+" any row", what)
	assert.Equal(s.t, s.db.Classify(err, sqlerr.Code), dialect.BadSchema, what)
}

const updateByID = "UPDATE t SET n = n + 1 WHERE id = :id"

func TestUpdateOfHiddenTablePausesItsMapping(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, policies string
		write, probe   string // the command that the error names, or "" for no error
	}{
		{name: "no policy", write: "SELECT", probe: "SELECT"},
		{name: "policy of another role", policies: "TO @role_other USING (true)", write: "SELECT", probe: "SELECT"},
		{name: "only for reads", policies: "FOR SELECT USING (true)", write: "UPDATE", probe: "UPDATE"},
		{name: "only for updates", policies: "FOR UPDATE TO @role USING (true)", write: "SELECT", probe: "SELECT"},
		{name: "only for new rows", policies: "TO @role WITH CHECK (true)", write: "SELECT", probe: "SELECT"},
		{name: "only restrictive", policies: "AS RESTRICTIVE TO @role USING (true)", write: "SELECT", probe: "SELECT"},
		{name: "public policy shows no row", policies: "USING (tenant = 'b')", write: "SELECT"},
		{name: "anyone reads, owners update", policies: "FOR SELECT USING (true)|FOR UPDATE USING (tenant = 'b')", write: "UPDATE"},
		{name: "public policy shows another row", policies: "USING (tenant = 'a')"},
		{name: "policy names the role", policies: "TO @role USING (tenant = 'b')"},
		{name: "policy names its group", policies: "TO @role_group USING (tenant = 'b')"},
		{name: "setting is missing", policies: "TO @role USING (tenant = current_setting('app.tenant', true))", write: "SELECT"},
		{name: "setting is empty", policies: "TO @role USING (tenant = current_setting('temp_tablespaces'))", write: "SELECT"},
		{name: "setting is present", policies: "TO @role USING (tenant = current_setting('search_path'))"},
		{name: "setting is optional", policies: "TO @role USING (tenant = 'b' AND current_setting('app.tenant', true) is null)"},
		{name: "setting has a fallback", policies: "TO @role USING (tenant = coalesce(current_setting('app.tenant', true), 'b'))"},
		{name: "cast setting is optional", policies: "TO @role USING (tenant = 'b' AND nullif(current_setting('app.tenant', true), '')::varchar(9) IS NULL)"},
		{name: "setting in a subquery is optional", policies: "TO @role USING (tenant = 'b' AND (SELECT current_setting('app.tenant', true)) IS NULL)"},
		{name: "comparison has a fallback", policies: "TO @role USING (coalesce(tenant = current_setting('app.tenant', true), tenant = 'b'))"},
		{name: "column is tested for NULL", policies: "TO @role USING (tenant = current_setting('app.tenant', true) AND nullif(tenant, 'a') IS NULL)", write: "SELECT"},
		{name: "column has a fallback", policies: "TO @role USING (coalesce(tenant, ')') = current_setting('app.tenant', true))", write: "SELECT"},
		{name: "setting is the fallback", policies: "TO @role USING (tenant = coalesce(nullif(tenant, tenant), current_setting('app.tenant', true)))", write: "SELECT"},
		{name: "only another setting is optional", policies: "TO @role USING (current_setting('app.region', true) IS NULL AND tenant = current_setting('app.tenant', true))", write: "SELECT"},
		{name: "another policy needs no setting", policies: "TO @role USING (tenant = current_setting('app.tenant', true))|TO @role USING (tenant = 'b')"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newSecuredDB(t)
			require.NoError(t, s.update(1)) // caches a plan without row-level security
			s.exec(enableSecurity)
			for i, policy := range strings.FieldsFunc(tt.policies, func(r rune) bool { return r == '|' }) {
				s.exec("CREATE POLICY " + strings.Repeat("p", i+1) + " ON t " + policy)
			}

			const missingID = 2
			s.assertHidden(s.update(missingID), tt.write, "generated update")
			s.assertHidden(s.run(missingID, updateByID), tt.write, "sql")
			s.assertHidden(s.run(missingID, "WITH u AS (UPDATE ONLY public.T SET n = 1 WHERE id = :id) SELECT"), tt.write, "WITH")
			if hasMerge := storetest.PostgresMajor(t, s.owner) >= 15; hasMerge { // https://www.postgresql.org/docs/15/release-15.html
				s.assertHidden(s.run(missingID, "MERGE INTO t USING (SELECT) AS v ON id = :id WHEN MATCHED THEN UPDATE SET n = 1"), tt.write, "MERGE")
			}
			s.assertHidden(s.db.ProbeWrite(t.Context(), s.pool, s.table), tt.probe, "probe")
			s.assertHidden(s.statements(updateByID).Probe(t.Context(), s.pool), tt.probe, "probe of sql")
		})
	}
}

func TestTableMayBecomeEmptyUnderPoliciesThatShowedARow(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	s.exec(enableSecurity, "CREATE POLICY p ON t USING (tenant = 'a')")
	require.NoError(t, s.update(1))

	s.exec("UPDATE t SET tenant = 'b'")
	s.assertHidden(s.update(1), "", "same policies")

	s.exec("ALTER POLICY p ON t USING (tenant = 'c')")
	s.assertHidden(s.update(1), "SELECT", "edited policy")
}

func TestSlowSearchForAVisibleRowIsAbandoned(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	s.exec(enableSecurity, "CREATE SEQUENCE searches; GRANT ALL ON searches TO @role",
		`CREATE FUNCTION is_visible() RETURNS bool LANGUAGE plpgsql
			AS 'BEGIN PERFORM nextval(''searches''), pg_sleep(3600); RETURN false; END'`,
		"CREATE POLICY p ON t USING (is_visible())")

	assert.NoError(t, s.run(2, updateByID))
	assert.NoError(t, s.run(2, updateByID))

	assert.Equal(t, storetest.QueryValue[int](t, s.owner, "SELECT last_value FROM searches"), 1)
}

func TestSlowSearchDoesNotEndAPause(t *testing.T) {
	t.Parallel()
	const define = "CREATE OR REPLACE FUNCTION is_visible() RETURNS bool LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(%d); RETURN false; END'"
	s := newSecuredDB(t)
	s.exec(enableSecurity, fmt.Sprintf(define, 0), "CREATE POLICY p ON t USING (is_visible())")
	s.assertHidden(s.run(2, updateByID), "SELECT", "quick search")

	s.exec(fmt.Sprintf(define, 3600))

	s.assertHidden(s.run(2, updateByID), "SELECT", "slow search")
}

func TestRemedyNamesRestrictivePolicy(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	s.exec(enableSecurity, "CREATE POLICY p ON t USING (tenant = 'a')", "CREATE POLICY mfa ON t AS RESTRICTIVE USING (false)")

	assert.ErrorContains(t, s.update(1), "first make sure that the restrictive policy mfa admits it")
}

func TestRemedyStatesItsCostAndEndsThePause(t *testing.T) {
	t.Parallel()
	const ownTenant = " (tenant = current_setting('app.tenant', true))"
	const tenants, taken = "CREATE POLICY a ON t USING" + ownTenant, "CREATE POLICY for_@role ON t TO @role USING" + ownTenant
	tests := []struct {
		name     string
		policies []string
	}{
		{name: "policy of the application", policies: []string{tenants}},
		{name: "name is taken", policies: []string{tenants, taken}},
		{name: "name is taken by a policy with a check", policies: []string{taken + " WITH CHECK" + ownTenant}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newSecuredDB(t)
			s.exec(enableSecurity)
			s.exec(tt.policies...)

			err := s.update(1)

			require.ErrorContains(t, err, "if your application shares the role, give the flush its own")
			assert.ErrorContains(t, err, "a policy needs app.tenant, but setting it discards")
			_, statement, ok := strings.Cut(err.Error(), "let it read and change all rows with ")
			require.True(t, ok, err)
			s.exec(statement)
			assert.NoError(t, s.update(1))
			assert.Equal(t, storetest.QueryValue[int](t, s.owner, "SELECT n FROM t"), 5)
		})
	}
}

func TestStatementsThatNeedNoOtherPolicyStillRun(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, setup string
		statements  []string
	}{
		{name: "no column is read", setup: "CREATE POLICY p ON t FOR UPDATE USING (true)", statements: []string{"UPDATE t SET n = :id"}},
		{name: "policies are unreadable", setup: "REVOKE SELECT ON pg_policy FROM PUBLIC; CREATE POLICY p ON t USING (true)", statements: []string{updateByID}},
		{
			name:       "the update hides the last row",
			setup:      "CREATE POLICY r ON t FOR SELECT USING (true); CREATE POLICY p ON t FOR UPDATE USING (n = 0) WITH CHECK (true)",
			statements: []string{updateByID},
		},
		{
			name: "a function selects a tenant",
			setup: `CREATE POLICY p ON t USING (tenant = current_setting('app.tenant', true));
				CREATE FUNCTION become(text) RETURNS text LANGUAGE sql AS $$SELECT set_config('app.tenant', $1, true)$$`,
			statements: []string{"SELECT become('a')", updateByID, "SELECT become('b')"},
		},
		{
			name:  "the mapping selects a tenant",
			setup: "CREATE POLICY p ON t USING (tenant = current_setting('app.tenant', true))",
			statements: []string{
				"SELECT set_config('app.tenant', 'a', true)", updateByID, "SELECT set_config('app.tenant', '', true)",
			},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newSecuredDB(t)
			s.exec(enableSecurity, tt.setup)

			assert.NoError(t, s.run(1, tt.statements...))

			assert.Equal(t, storetest.QueryValue[int](t, s.owner, "SELECT n FROM t"), 1)
		})
	}
}

// SET ROLE requires that the session's user is a member of the role:
// https://www.postgresql.org/docs/current/sql-set-role.html
func TestPolicyCheckStopsWhereTheRoleMayChange(t *testing.T) {
	testcost.Long(t, "a database and roles for each case")
	t.Parallel()
	const (
		join     = "GRANT @role_other TO @role"
		noPolicy = join + "; DROP POLICY p ON t;"
		lockByID = "SELECT pg_advisory_xact_lock(:id)"
	)
	switched := []string{"SELECT enter()", updateByID, "SELECT leave()"}
	tests := []struct {
		name, setup string
		statements  []string
		hidden      string // the command that the error names, or "" if the row is updated
	}{
		{name: "function", setup: join, statements: switched},
		{name: "procedure", setup: join, statements: []string{"CALL enter_now()", updateByID, "SELECT leave()"}},
		{name: "update before the function", setup: join, statements: []string{updateByID, "SELECT enter()"}, hidden: "SELECT"},
		{name: "no function", setup: join, statements: []string{"SELECT FROM t WHERE id = :id FOR UPDATE", updateByID}, hidden: "SELECT"},
		{name: "SET ROLE", setup: join, statements: []string{`SELECT * FROM public."Become" ()`, updateByID, "SELECT leave()"}},
		{name: "setting as an argument", setup: join, statements: []string{"SELECT PUT('role', other())", updateByID, "SELECT leave()"}},
		{name: "role owns the table", setup: noPolicy + "ALTER TABLE t OWNER TO @role_other", statements: switched},
		{name: "role bypasses policies", setup: noPolicy + "ALTER ROLE @role_other BYPASSRLS", statements: switched},
		{name: "policy of the role's group", setup: join + "; GRANT @role_group TO @role_other; ALTER POLICY p ON t TO @role_group", statements: switched},
		{name: "no other role", statements: switched, hidden: "SELECT"},
		{name: "built-in function", setup: join, statements: []string{lockByID, updateByID}, hidden: "SELECT"},
		{name: "IN list", setup: join, statements: []string{"SELECT FROM t WHERE id IN (:id) FOR UPDATE", updateByID}, hidden: "SELECT"},
		{name: "function keeps the role", setup: join, statements: []string{"SELECT other()", updateByID}, hidden: "SELECT"},
		{name: "function sets a tenant", setup: join, statements: []string{"SELECT put('app.tenant', 'a')", updateByID}, hidden: "SELECT"},
		{name: "role has no policy", setup: noPolicy, statements: switched, hidden: "SELECT"},
		{name: "role can only read", setup: noPolicy + "CREATE POLICY p ON t FOR SELECT TO @role_other USING (true)", statements: switched, hidden: "SELECT"},
		{name: "policies apply to the owner", setup: noPolicy + "ALTER TABLE t OWNER TO @role_other, FORCE ROW LEVEL SECURITY", statements: switched, hidden: "SELECT"},
		{
			name:       "role has no policy for a later table",
			setup:      join + "; CREATE TABLE u (LIKE t); GRANT ALL ON u TO PUBLIC; ALTER TABLE u ENABLE ROW LEVEL SECURITY",
			statements: []string{"SELECT enter()", updateByID, "UPDATE u SET n = 1 WHERE id = :id", "SELECT leave()"},
			hidden:     "SELECT",
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			s := newSecuredDB(t)
			s.exec("ALTER ROLE @role NOINHERIT; REVOKE @role_group FROM @role; GRANT ALL ON t TO @role_other",
				enableSecurity, "CREATE POLICY p ON t TO @role_other USING (true)",
				"CREATE FUNCTION enter() RETURNS text LANGUAGE sql AS $$SELECT set_config('role', '@role_other', true)$$",
				"CREATE FUNCTION leave() RETURNS text LANGUAGE sql AS $$SELECT set_config('role', 'none', true)$$",
				"CREATE PROCEDURE enter_now() LANGUAGE sql AS $$SELECT enter()$$",
				`CREATE FUNCTION "Become"() RETURNS void LANGUAGE plpgsql AS $$BEGIN SET LOCAL ROLE @role_other; END$$`,
				"CREATE FUNCTION put(text, text) RETURNS text LANGUAGE sql AS $$SELECT set_config($1, $2, true)$$",
				"CREATE FUNCTION other() RETURNS text LANGUAGE sql AS $$SELECT '@role_other'$$",
				tt.setup)

			s.assertHidden(s.statements(tt.statements...).Probe(t.Context(), s.pool), tt.hidden, "probe")
			s.assertHidden(s.run(1, tt.statements...), tt.hidden, "run")

			isUpdated := storetest.QueryValue[bool](t, s.owner, "SELECT n = 1 FROM t")
			assert.Equal(t, isUpdated, tt.hidden == "")
		})
	}
}

func TestHiddenTableIsNotReadAsEmpty(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	check := func() error { return s.db.CheckReadable(t.Context(), s.pool, s.table) }
	s.assertHidden(check(), "", "without row-level security")

	s.exec(enableSecurity)
	s.assertHidden(check(), "SELECT", "no policy")

	s.exec("CREATE POLICY p ON t USING (tenant = 'b')", "ANALYZE t")
	s.assertHidden(check(), "SELECT", "the policy shows no row")

	s.exec("ALTER POLICY p ON t TO @role")
	s.assertHidden(check(), "", "the policy names the role")

	s.exec("DROP TABLE t; CREATE TABLE t (tenant text); GRANT ALL ON t TO @role", enableSecurity,
		"CREATE POLICY p ON t USING (tenant = 'b')")
	s.assertHidden(check(), "", "empty table")

	s.exec("DROP POLICY p ON t; CREATE POLICY p ON t FOR INSERT WITH CHECK (true)")
	s.assertHidden(check(), "", "empty table that only allows inserts")

	s.exec("DROP TABLE t; CREATE TABLE t (tenant text) PARTITION BY LIST (tenant); GRANT ALL ON t TO @role",
		"CREATE TABLE t_a PARTITION OF t DEFAULT; INSERT INTO t VALUES ('a')", enableSecurity,
		"CREATE POLICY p ON t USING (tenant = 'b')")
	s.assertHidden(check(), "SELECT", "partitioned table")
}

func TestHiddenOwnTablesComeWithWorkingPolicies(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	s.exec(s.db.CreateTaken()...)
	s.exec("ALTER TABLE lockkeeper_taken ENABLE ROW LEVEL SECURITY", "ALTER TABLE lockkeeper_parked ENABLE ROW LEVEL SECURITY",
		"CREATE POLICY reads ON lockkeeper_parked FOR SELECT USING (true)")
	assert.NoError(t, s.db.CheckOwnPolicies(t.Context(), s.pool, false), "only take mappings use these tables")

	var missing *sqlerr.MissingGrantsError
	require.True(t, errors.As(s.db.CheckOwnPolicies(t.Context(), s.pool, true), &missing))
	assert.Equal(t, len(missing.Statements), 2, missing.Statements)

	s.exec(missing.Statements...)
	assert.NoError(t, s.db.CheckOwnPolicies(t.Context(), s.pool, true))
}

func TestParentsHiddenAfterThePlanWasReadAreNotMissing(t *testing.T) {
	t.Parallel()
	s := newSecuredDB(t)
	s.exec("CREATE TABLE child (id bigint PRIMARY KEY REFERENCES t); GRANT ALL ON child TO @role")
	child := &dialect.Table{Name: "child", Write: dialect.Insert, KeepsRows: true, PKPrefixWidth: 1, Key: s.table.Key}
	rows := [][]any{{int64(1)}, {int64(2)}}
	missingIn, _ := s.db.FindMissingParents(t.Context(), s.pool, child, rows)
	require.Equal(t, len(missingIn[1]), 1)

	s.exec(enableSecurity)
	missingIn, isComplete := s.db.FindMissingParents(t.Context(), s.pool, child, rows)

	assert.Equal(t, len(missingIn[0]), 0, "row 1 exists")
	assert.False(t, isComplete)
}
