package dialect_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestWriteTargetsFollowTriggersIntoFunctions(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE signups (id bigint)", "CREATE TABLE users (id bigint)",
		`CREATE FUNCTION "AddUser"(i bigint) RETURNS void LANGUAGE sql AS 'INSERT INTO users VALUES (i)'`,
		`CREATE FUNCTION unused() RETURNS void LANGUAGE sql AS 'INSERT INTO signups VALUES (1)'`,
		`CREATE PROCEDURE register(i bigint) LANGUAGE plpgsql
			AS 'BEGIN IF i < 0 THEN CALL register(-i); END IF; PERFORM public."AddUser" (i); END'`,
		"CREATE FUNCTION on_signup() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN CALL REGISTER(NEW.id); RETURN NEW; END'",
		"CREATE TRIGGER on_signup AFTER INSERT ON signups FOR EACH ROW EXECUTE FUNCTION on_signup()")

	targets, err := db.ReadWriteTargets(t.Context(), db.pool, "signups")

	assert.NoError(t, err)
	assert.SliceEqual(t, targets.Triggered, []string{"users"})
}
