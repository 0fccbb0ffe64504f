package worker_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const selectFollows = "SELECT fan, star FROM follows ORDER BY fan, star"

// pairQueue consumes elements such as "1:2" from the list with the given name.
func pairQueue(name, first, second, statement string) flush.Mapping {
	return flush.Mapping{
		Name: name, Keys: name, Source: flush.Lists, Take: true,
		Each:   &flush.Each{Value: "{" + first + "}:{" + second + "}", Oldest: flush.Left},
		Values: flushtest.Columns(first+" int64", second+" int64"), SQL: []string{statement},
	}
}

func unfollows() flush.Mapping {
	return pairQueue("unfollow", "a", "b", "DELETE FROM follows WHERE star = :b AND fan = :a")
}

func follows() flush.Mapping {
	m := pairQueue("follow", "fan", "star", "")
	m.Table, m.Write, m.Key, m.Values, m.SQL = "follows", flush.Insert, m.Values, nil, nil
	return m
}

// createFollows creates the users 1 to 5, of whom 4 follows 5.
func createFollows(env *flushtest.Env) {
	env.Exec("CREATE TABLE users (id bigint PRIMARY KEY)", "INSERT INTO users VALUES (1), (2), (3), (4), (5)",
		"CREATE TABLE follows (fan bigint, star bigint, PRIMARY KEY (fan, star), FOREIGN KEY (star) REFERENCES users (id))",
		"INSERT INTO follows VALUES (4, 5)")
}

// pushWaiting appends a pair to a list, and waits until lockkeeper_parked has the given number of entries.
func pushWaiting(env *flushtest.Env, list, pair string, stored int) {
	env.T.Helper()
	env.Do("RPUSH", list, pair)
	env.WaitForRows(countStored, fmt.Sprint(stored))
}

func TestUnfollowWaitsForLockedFollowAcrossRestart(t *testing.T) {
	testcost.Long(t, "waits for a lock")
	t.Parallel()
	withSQL := pairQueue("follow", "x", "y", "INSERT INTO follows (fan, star) VALUES (:x, :y)")
	withSQL.Source, withSQL.Each = flush.Sets, &flush.Each{Name: "{x}:{y}"}
	for name, follow := range map[string]flush.Mapping{"generated": follows(), "sql": withSQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			add := map[flush.Source]string{flush.Lists: "RPUSH", flush.Sets: "SADD"}[follow.Source]
			flushtest.ForDatabases(t, []string{"PostgreSQL", "MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				createFollows(env)
				pushFollow := func(pair string, stored int) {
					env.Do(add, "follow", pair)
					env.WaitForRows(countStored, fmt.Sprint(stored))
				}
				tx := env.HoldLocks("SELECT id FROM users WHERE id = 2 FOR UPDATE")
				first := env.StartWorker("a", env.Sink, nil)
				pushFollow("1:2", 1)
				pushFollow("3:2", 2)
				pushWaiting(env, "unfollow", "3:2", 3)
				first.Stop()

				env.StartWorker("b", env.Sink, nil)
				pushFollow("3:2", 4)
				env.Do("RPUSH", "unfollow", "1:2", "4:5")
				env.WaitForRows("SELECT count(*) FROM follows", "0") // the rest of the list doesn't wait
				env.RequireNoError(tx.Commit())

				env.WaitForRows(countStored, "0")
				env.AssertRows(selectFollows, "3 2")
			}, follow, unfollows())
		})
	}
}

// The follow first waits for its user, and is then parked with an automatic retry.
func TestUnfollowWaitsForFollowWithoutParent(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		createFollows(env)
		env.StartWorker("a", env.Sink, nil)
		pushWaiting(env, "follow", "1:9", 1)
		pushWaiting(env, "unfollow", "1:9", 2)

		env.WaitForRows("SELECT waits FROM lockkeeper_parked", "0")
	}, follows(), unfollows())
}

// loggedUnfollows also lists the fans in the table history.
func loggedUnfollows() flush.Mapping {
	m := unfollows()
	m.SQL = append(m.SQL, "INSERT INTO history SELECT count(*), :a FROM history")
	return m
}

func TestUnfollowWithSeveralStatementsHoldsItsList(t *testing.T) {
	testcost.Long(t, "waits for a lock")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL", "MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		createFollows(env)
		createHistory(env)
		tx := env.HoldLocks("SELECT id FROM users WHERE id = 2 FOR UPDATE")
		env.StartWorker("a", env.Sink, nil)
		pushWaiting(env, "follow", "1:2", 1)
		env.Do("RPUSH", "unfollow", "1:2", "3:5")
		env.WaitForRows(countStored, "3")
		pushWaiting(env, "unfollow", "4:5", 4) // it is still consumed, so the next follow stays behind it
		pushWaiting(env, "follow", "4:5", 5)

		env.RequireNoError(tx.Commit())

		env.WaitForRows(countStored, "0")
		env.AssertRows(selectHistory, "1;3;4")
		env.AssertRows(selectFollows, "4 5")
	}, follows(), loggedUnfollows())
}

// Any custom SQL might insert the parent through a trigger, so the two entries could wait for each other.
func TestOrphanIsDroppedWhileItsOppositeWaits(t *testing.T) {
	testcost.Long(t, "waits for all attempts")
	t.Parallel()
	follow := follows()
	follow.NoRow = flush.NoRowDrop
	for name, unfollow := range map[string]flush.Mapping{"one statement": unfollows(), "several": loggedUnfollows()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				createFollows(env)
				createHistory(env)
				env.StartWorker("a", env.Sink, nil)
				pushWaiting(env, "follow", "1:9", 1)
				pushWaiting(env, "unfollow", "1:9", 2)

				env.WaitForRows(countStored, "0")
			}, follow, unfollow)
		})
	}
}

func TestUnfollowDoesNotWaitForPausedMapping(t *testing.T) {
	testcost.Long(t, "waits for a lock")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		createFollows(env)
		env.HoldLocks("SELECT id FROM users WHERE id = 2 FOR UPDATE")
		env.StartWorker("a", env.Sink, nil)
		pushWaiting(env, "follow", "1:2", 1)
		pushWaiting(env, "unfollow", "1:2", 2)

		pauseMapping(env, "follow")

		env.WaitForRows(countStored, "1")
	}, follows(), unfollows())
}
