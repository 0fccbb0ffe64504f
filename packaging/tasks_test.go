package packaging_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// taskPages are runbooks: each section applies only in a particular situation.
var taskPages = []string{cutoverGuide, "docs/operations/flush.md", "docs/operations/maintenance.md"}

// tasks has a function for each runbook section that has commands or describes a procedure. It sets up the situation,
// follows the prose, runs the section's code blocks, and checks the result. The application keeps writing unless the
// section stops it, and the rows must match its count.
var tasks = map[string]func(*task){
	"Cut over":                  cutOver,
	"Running a flush":           controlJob,
	"When Redis loses its data": refillRedis,
	"When Redis is restored from an older snapshot": keepRowsAfterRollback,
	"After a restore":             acceptRestore,
	"Database clones and staging": startStaging,
	"Dropped tables":              replaceDroppedTables,
	"Parked keys":                 retryParked,
	"Troubleshoot flush lag":      findLateRows,
	"Compare keys with rows":      repairRows,
	"Rename a column":             renameColumn,
	"Remove a job":                removeJob,
	"Change a password":           changePassword,
	"Back up and restore":         restoreDump,
	"Upgrade or move PostgreSQL":  movePostgres,
	"Upgrade or move Redis":       moveRedis,
	"Remove Lockkeeper":           removeLockkeeper,
}

// variants has functions that follow a section again, in another situation.
var variants = map[string]map[string]func(*task){
	"Back up and restore":        {"on SQLite": restoreSQLite},
	"Upgrade or move PostgreSQL": {"when the dump fails halfway": failToMovePostgres},
}

// A task is a reader with the blocks of one section that have not run yet.
type task struct {
	*reader
	blocks []block
	app    *liveApplication
}

// followTasks runs each section of a page with new data.
func followTasks(t *testing.T, m *machine, u usedKeys, files map[string]string, page string, blocks []block) {
	text, err := os.ReadFile(filepath.Join("..", page))
	require.NoError(t, err)

	for _, match := range heading.FindAllStringSubmatch(string(text), -1) {
		name := match[1]
		follow := tasks[name]
		section := slices.DeleteFunc(slices.Clone(blocks), func(b block) bool { return b.heading != name })
		if follow == nil && len(section) == 0 {
			continue
		}
		u[name] = true
		situations := map[string]func(*task){name: follow}
		for situation, variant := range variants[name] {
			situations[name+" "+situation] = variant
		}

		for _, situation := range slices.Sorted(maps.Keys(situations)) {
			t.Run(situation, func(t *testing.T) {
				require.True(t, follow != nil, "add this section to the tasks table")
				k := &task{reader: newReader(t, m, u, files, page), blocks: section}
				t.Cleanup(k.stop)
				k.createData()
				k.app = newLiveApplication(t)
				k.app.start(m.redis)

				situations[situation](k)

				assert.Len(t, k.blocks, 0, "every block of the section must run")
			})
		}
	}
}

// createData creates a player and an article, which no worker has seen yet. The application leaves that player alone.
func (k *task) createData() {
	k.Helper()
	k.dropTables()
	k.mustRun("export LOCKKEEPER_DATABASE_PASSWORD=secret && rm -f *.db*")
	// The long TTL keeps a worker from losing its lease on a busy host.
	k.mustRun(`sed -i -e '/^interval:/d' -e '1i ttl: 1h\ninterval: 100ms' players.yaml views.yaml`)
	k.sqlite("CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	k.redis("HSET player:7 name Ann points 12")
}

// nextBlock returns the section's next block, which the caller runs or skips.
func (k *task) nextBlock() string {
	k.Helper()
	require.Greater(k, len(k.blocks), 0, "the section has no more blocks")
	text := k.machine.localize.Replace(k.blocks[0].text)
	k.blocks = k.blocks[1:]
	return text
}

// runNextBlock runs the section's next block and returns its output. Statements that start with one of the failing
// prefixes must fail, and all others must succeed.
func (k *task) runNextBlock(failing ...string) (out string) {
	k.Helper()
	for _, statement := range statements(k.nextBlock()) {
		if readyText, ok := k.used.find(services, statement); ok {
			k.serve(statement, readyText, 1)
			continue
		}

		printed, code := k.run(statement)
		if hasAnyPrefix(statement, failing) {
			require.NotEqual(k, code, 0, statement, printed)
		} else {
			require.Equal(k, code, 0, statement, printed)
		}
		out += printed
	}
	return out
}

// startWorker starts a worker for a job's config file.
func (k *task) startWorker(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", "", 1)
}

// startAndDrain starts a worker, and waits until it has flushed all pending changes.
func (k *task) startAndDrain(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", workerReady, 1)
	k.drain(job)
}

func (k *task) drain(job string) {
	k.Helper()
	k.mustRun("lockkeeper flush drain -f " + job + ".yaml")
}

// awaitState waits until a job's status contains state.
func (k *task) awaitState(job, state string) {
	k.Helper()
	out := ""
	defer func() {
		if k.Failed() {
			k.Log(out)
		}
	}()
	k.waitFor("status says "+state, func() bool {
		out, _ = k.run("lockkeeper flush status -f " + job + ".yaml") // fails while a server is down
		return strings.Contains(out, state)
	})
}

func (k *task) redis(command string) string {
	k.Helper()
	return strings.TrimSpace(k.mustRun("redis-cli -u $LOCKKEEPER_REDIS " + command))
}

func (k *task) postgres(query string) string {
	k.Helper()
	const url = "${LOCKKEEPER_DATABASE:-postgres://flusher@127.0.0.1/game}"
	return strings.TrimSpace(k.mustRun(fmt.Sprintf(`psql -At "%s" -c %q`, url, query)))
}

func (k *task) sqlite(query string) string {
	k.Helper()
	return strings.TrimSpace(k.mustRun(fmt.Sprintf("sqlite3 -cmd '.timeout 120000' blog.db %q", query)))
}

const (
	pointsQuery = "SELECT score FROM player WHERE id = 9"
	viewsQuery  = "SELECT views - 1000 FROM articles WHERE id = 7"
)

func (k *task) atoi(text string) int {
	k.Helper()
	n, err := strconv.Atoi(text)
	require.NoError(k, err)
	return n
}

// finish stops the application after some more writes, drains the jobs, and returns the application's count.
func (k *task) finish(jobs ...string) int {
	k.Helper()
	k.app.awaitWrites()
	k.app.stop()
	for _, job := range jobs {
		k.drain(job)
	}
	return k.app.count()
}

func (k *task) assertCount(got string, want int) {
	k.Helper()
	assert.Equal(k, got, strconv.Itoa(want))
}

// controlJob also runs the commands of the section's table, and replaces a worker as a deploy does.
func controlJob(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.awaitState("players", "OK")
	assert.Contains(k, k.runNextBlock(), "players")

	k.startWorker("players")
	for _, command := range []string{"plan", "pause --reason test", "resume", "now", "resync", "step-down --timeout 2m"} {
		k.mustRun("lockkeeper flush " + command + " -f players.yaml")
	}

	k.stop()
	earlier := k.app.awaitWrites()
	k.startAndDrain("players")

	// The drain includes every write from before it started.
	assert.GreaterOrEqual(k, k.atoi(k.postgres(pointsQuery)), earlier)
	assert.GreaterOrEqual(k, k.atoi(k.postgres(viewsQuery)), earlier)
	k.assertTotals(0)
}

// assertTotals stops the application and checks both totals. It requires countInPostgres.
func (k *task) assertTotals(lostViews int) {
	k.Helper()
	count := k.finish("players")
	k.assertCount(k.postgres(pointsQuery), count)
	k.assertCount(k.postgres(viewsQuery), count-lostViews)
}

// crashRedis restarts Redis from the snapshot that save creates. It drains the jobs first, so the count that it
// returns matches the rows.
func (k *task) crashRedis(save func(), jobs ...string) (written int) {
	k.Helper()
	written = k.finish(jobs...)
	k.stop()

	save()
	k.machine.redis.Restart()
	k.mustRun("rm " + k.machine.redis.Dir() + "/dump.rdb") // later restarts must start empty

	k.app.start(k.machine.redis)
	for _, job := range jobs {
		k.redis("DEL 'lockkeeper:flush:{" + job + "}'") // a lock in the snapshot expires
		k.startWorker(job)
		k.awaitState(job, "REDIS EMPTIED")
	}
	return written
}

// assertLoaded checks the points after a load that prefers the database. The load discards the points
// from the crash up to some moment between its start and its end.
func (k *task) assertLoaded(written, beforeLoad, afterLoad int) {
	k.Helper()
	count := k.finish("players")
	points := k.atoi(k.postgres(pointsQuery))
	assert.GreaterOrEqual(k, points, written+count-afterLoad)
	assert.LessOrEqual(k, points, written+count-beforeLoad)
}

func refillRedis(k *task) {
	k.startAndDrain("players")
	k.startAndDrain("views")
	written := k.crashRedis(func() { // the snapshot is from before the first run of the jobs
		k.redis("FLUSHALL")
		k.redis("SET other 1")
		k.redis("SAVE")
	}, "players", "views")
	k.redis("HINCRBY player:7 points 1")

	assert.Contains(k, k.runNextBlock("lockkeeper flush load"), "player:7")
	beforeLoad := k.app.count()
	k.runNextBlock()
	afterLoad := k.app.awaitWrites()
	k.runNextBlock()

	k.assertLoaded(written, beforeLoad, afterLoad)
	assert.Equal(k, k.redis("HGET player:7 points"), "12")
	assert.Equal(k, k.postgres("SELECT name, score FROM player WHERE id = 7"), "Ann|12")
	k.drain("views")
	k.assertCount(k.sqlite(viewsQuery), k.app.count())
}

func keepRowsAfterRollback(k *task) {
	k.startAndDrain("players")
	k.redis("SAVE")
	k.redis("HINCRBY player:7 points 100")
	written := k.crashRedis(func() {}, "players")

	assert.Contains(k, k.mustRun("lockkeeper flush load -f players.yaml --dry-run --prefer database"), "player:7")
	beforeLoad := k.app.count()
	k.mustRun("lockkeeper flush load -f players.yaml --prefer database")

	k.assertLoaded(written, beforeLoad, k.app.awaitWrites())
	assert.Equal(k, k.redis("HGET player:7 points"), "112")
}

func acceptRestore(k *task) {
	k.startAndDrain("views")
	k.sqlite(".backup backup.db")
	k.app.awaitWrites()
	k.drain("views")
	k.stop()

	lost := k.atoi(k.sqlite(viewsQuery))
	k.sqlite(".restore backup.db")
	lost -= k.atoi(k.sqlite(viewsQuery))
	k.startWorker("views")
	k.awaitState("views", "RESTORED")

	k.runNextBlock()
	k.runNextBlock()

	count := k.finish("views")
	k.assertCount(k.sqlite(viewsQuery), count-lost)
}

// startStaging clones the database twice, while production keeps running.
func startStaging(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.startNewPostgres()
	k.mustRun("export PRODUCTION=$OLD STAGING=$NEW PRODUCTION_REDIS=$LOCKKEEPER_REDIS")
	steps := k.blocks

	for range 2 {
		k.blocks = steps
		k.runNextBlock()
		k.runNextBlock()
		views := k.atoi(k.postgres(viewsQuery))

		k.redis("HINCRBY player:7 points 1")
		k.redis("INCRBY views:7 5")
		k.drain("players")
		k.mustRun("lockkeeper flush status --check -f players.yaml")
		assert.Equal(k, k.postgres("SELECT name, score FROM player WHERE id = 7"), "Ann|13")
		k.assertCount(k.postgres(viewsQuery), views+5)

		production := k.services[:1:1]
		k.services = k.services[1:]
		k.stop()
		k.services = production
		k.redis("FLUSHDB")
		k.postgres("DROP OWNED BY flusher")
	}

	k.mustRun("export LOCKKEEPER_REDIS=$PRODUCTION_REDIS && unset LOCKKEEPER_DATABASE")
	k.assertTotals(0)
	assert.Equal(k, k.postgres("SELECT score FROM player WHERE id = 7"), "12")
}

func replaceDroppedTables(k *task) {
	k.startAndDrain("players")
	k.postgres("DROP TABLE lockkeeper_fence")

	const recovery = "lockkeeper flush run --migrate --adopt-database -f players.yaml"
	k.awaitState("players", recovery)
	k.serve(recovery, "", 1)
	k.awaitState("players", "OK: ")

	count := k.finish("players")
	k.assertCount(k.postgres(pointsQuery), count)
}

func retryParked(k *task) {
	k.mustRun("sed -i /no_row/d views.yaml")
	k.redis("INCRBY views:8 5")
	k.startAndDrain("views")
	k.awaitState("views", "no_row: drop")

	assert.Contains(k, k.runNextBlock(), "views:8")
	k.sqlite("INSERT INTO articles VALUES (8, 0)")
	assert.NotContains(k, k.runNextBlock(), "views:8")

	assert.Equal(k, k.sqlite("SELECT views FROM articles WHERE id = 8"), "5")
	count := k.finish("views")
	k.assertCount(k.sqlite(viewsQuery), count)
}

// findLateRows follows the first row of the section's table.
func findLateRows(k *task) {
	k.mustRun("cp players.yaml follows.yaml && sed -i /follow/d players.yaml")
	k.startAndDrain("players")
	k.awaitState("players", "OK")

	assert.Contains(k, k.runNextBlock("lockkeeper flush verify"), "player:7")
	k.stop()
	k.startAndDrain("follows")

	assert.Equal(k, k.postgres("SELECT name FROM player WHERE id = 7"), "Ann")
	count := k.finish("follows")
	k.assertCount(k.postgres(pointsQuery), count)
}

func repairRows(k *task) {
	k.startAndDrain("players")
	k.postgres("UPDATE player SET score = 0")

	k.runNextBlock()

	assert.Equal(k, k.postgres("SELECT score FROM player WHERE id = 7"), "12")
	count := k.finish("players")
	k.assertCount(k.postgres(pointsQuery), count)
}

func renameColumn(k *task) {
	k.startAndDrain("players")

	k.runNextBlock()
	k.redis("HSET player:8 name Bob")
	k.awaitState("players", "MAPPING PAUSED")
	k.stop()
	k.startAndDrain("players")
	k.runNextBlock()

	assert.Equal(k, k.postgres("SELECT nickname FROM player WHERE id < 9 ORDER BY id"), "Ann\nBob")
	count := k.finish("players")
	k.assertCount(k.postgres(pointsQuery), count)
}

func removeJob(k *task) {
	k.startAndDrain("views")
	count := k.finish()

	k.runNextBlock()
	k.stop()
	assert.Contains(k, k.mustRun("lockkeeper status"), "views")
	k.runNextBlock()

	assert.NotContains(k, k.mustRun("lockkeeper status"), "views")
	k.assertCount(k.sqlite(viewsQuery), count)
}

func changePassword(k *task) {
	k.countInPostgres()
	k.redis("ACL SETUSER locks reset on '>old' allkeys allchannels +@all")
	k.mustRun("echo old >password")
	command := "lockkeeper flush run --migrate -f players.yaml --redis redis://locks@" + k.machine.redis.Addr()
	k.serve("LOCKKEEPER_REDIS_PASSWORD_FILE=password "+command, workerReady, 1)

	k.redis("ACL SETUSER locks '>new'")
	k.mustRun("echo new >next && mv next password")
	k.redis("ACL SETUSER locks '<old'")
	k.redis("CLIENT KILL USER locks")

	k.awaitViews()
	k.assertTotals(0)
}

// awaitViews waits until a page view from after this call reaches PostgreSQL.
func (k *task) awaitViews() {
	k.Helper()
	count := k.app.awaitWrites()
	k.waitFor("the worker flushes new views", func() bool { return k.atoi(k.postgres(viewsQuery)) >= count })
}

func restoreDump(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.mustRun("URL=postgres://flusher@" + k.machine.database.Addr() + "/game")
	k.mustRun("pg_dump --format custom --file game.dump $URL")
	k.awaitViews()

	k.runNextBlock()
	k.stop() // only so that the test knows what the restore loses
	k.serve("lockkeeper flush run -f players.yaml", workerReady, 1)
	written := k.atoi(k.postgres(viewsQuery))
	k.runNextBlock()
	lost := written - k.atoi(k.postgres(viewsQuery))
	k.nextBlock() // for SQLite
	k.runNextBlock()
	k.continueAfterRestore()

	k.assertTotals(lost)
	saved := k.mustRun("pg_restore --data-only --table articles --file - before-restore-*.dump")
	assert.Contains(k, saved, fmt.Sprintf("\n7\t%d\n", 1000+written), "the backup must have the erased views")
	assert.Equal(k, k.mustRun("stat -c %a before-restore-*.dump"), "600\n")
}

// restoreSQLite restores beside a paused worker, which keeps the write-ahead log open.
func restoreSQLite(k *task) {
	k.mustRun("cp views.yaml players.yaml && ln -s blog.db game.db") // the names that the section uses
	k.sqlite("PRAGMA journal_mode = WAL")
	k.startAndDrain("players")
	k.sqlite(".backup misnamed.db")
	backedUp := k.atoi(strings.TrimSpace(k.mustRun(fmt.Sprintf("sqlite3 misnamed.db %q", viewsQuery))))
	k.app.awaitWrites()
	k.drain("players")

	k.runNextBlock()
	k.stop() // only so that the test knows what the restore loses
	k.serve("lockkeeper flush run -f players.yaml", workerReady, 1)
	written := k.atoi(k.sqlite(viewsQuery))
	k.nextBlock() // for PostgreSQL
	restore := k.nextBlock()

	out, code := k.run(restore)
	assert.NotEqual(k, code, 0, "the restore must fail without its backup", out)
	k.assertCount(k.sqlite(viewsQuery), written)

	k.mustRun("mv misnamed.db backup.db")
	k.mustRun(restore)
	k.assertCount(k.sqlite(viewsQuery), backedUp)
	k.runNextBlock()
	k.continueAfterRestore()

	count := k.finish("players")
	k.assertCount(k.sqlite(viewsQuery), count-(written-backedUp))
	assert.Equal(k, k.mustRun("stat -c %a before-restore-*.db"), "600\n")
	k.assertCount(strings.TrimSpace(k.mustRun(fmt.Sprintf("sqlite3 before-restore-*.db %q", viewsQuery))), written)
}

// continueAfterRestore runs the commands of "After a restore".
func (k *task) continueAfterRestore() {
	k.Helper()
	k.awaitState("players", "RESTORED")
	for _, command := range []string{"resume --accept-restored", "drain", "parked retry --in-doubt"} {
		k.mustRun("lockkeeper flush " + command + " -f players.yaml")
	}
}

// countInPostgres adds the mapping of views.yaml to players.yaml, so that a task also has to keep a count exact.
func (k *task) countInPostgres() {
	k.Helper()
	k.mustRun("sed '1,/^mappings:/d' views.yaml >>players.yaml")
	k.postgres("DROP TABLE IF EXISTS articles; CREATE TABLE articles (id bigint PRIMARY KEY, views bigint)")
	k.postgres("INSERT INTO articles VALUES (7, 1000)")
}

// upgradeInPlace stops the server, and replaces its data by the result of pg_upgrade. That is a new cluster with another
// system identifier, also between equal versions.
const upgradeInPlace = `(set -e
data=$(psql -At -h 127.0.0.1 -U lockkeeper game -c 'SHOW data_directory')
bin=$(dirname "$(cut -d ' ' -f 1 $data/postmaster.opts)")
owner="setpriv --reuid $(stat -c %u $data)"
cd $data/..
$owner $bin/pg_ctl stop --pgdata $data --mode fast --timeout 120
$owner $bin/initdb --pgdata upgraded --username lockkeeper --auth trust --encoding UTF8 --locale C --no-sync
$owner $bin/pg_upgrade -b $bin -B $bin -d $data -D upgraded -U lockkeeper -O '-c fsync=off' --no-sync --link
rm -r $data && mv upgraded $data)`

func movePostgres(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.mustRun(upgradeInPlace)
	require.NoError(k, k.machine.database.Restart())
	k.awaitViews()

	k.startNewPostgres()
	k.stop()
	k.serve(k.nextBlock(), workerReady, 1)
	k.mustRun("export LOCKKEEPER_DATABASE=$NEW") // the worker has the first terminal
	k.runNextBlock()
	k.assertTotals(0)

	k.stop()
	k.mustRun("unset LOCKKEEPER_DATABASE")
	k.startWorker("players")
	k.awaitState("players", "OTHER DATABASE")
}

// failToMovePostgres follows the steps although the dump fails. pg_dump writes the tables' data in the order of their
// names, and fails at one whose policies apply to its role: see --enable-row-security in
// https://www.postgresql.org/docs/current/app-pgdump.html. The dump then has Lockkeeper's tables, but no players.
func failToMovePostgres(k *task) {
	k.countInPostgres()
	k.postgres("CREATE TABLE orders (id bigint); ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY")
	k.Cleanup(func() { k.mustRun("psql $OLD -c 'DROP TABLE orders'") })
	k.startAndDrain("players")
	k.startNewPostgres()
	k.stop()
	k.app.awaitWrites()

	k.write("move.sh", k.nextBlock())
	out, code := k.run("timeout 2m bash move.sh") // a worker would run until it is stopped

	assert.Equal(k, code, 1, out)
	assert.Contains(k, out, `row-level security policy for table "orders"`)
	assert.Equal(k, k.mustRun(`psql -At $NEW -c "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"`), "0\n")

	k.serve("lockkeeper flush run -f players.yaml", workerReady, 1) // on the old database, without adopting it
	k.nextBlock()                                                   // confirms a move
	k.assertTotals(0)
}

// startNewPostgres starts a server with an empty database, and sets $OLD and $NEW.
func (k *task) startNewPostgres() {
	k.Helper()
	server := sqltest.Start(k, sqltest.Postgres)
	k.mustRun("psql " + server.URL("postgres") + " -c 'CREATE ROLE flusher LOGIN' -c 'CREATE DATABASE game OWNER flusher'")
	k.mustRun("export OLD=postgres://flusher@" + k.machine.database.Addr() + "/game")
	k.mustRun("export NEW=postgres://flusher@" + server.Addr() + "/game")
}

func moveRedis(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.app.stop() // the outcome of a write without a reply would be unknown
	k.redis("SHUTDOWN SAVE")
	k.machine.redis.Restart("--repl-diskless-sync-delay", "0")
	k.mustRun("rm " + k.machine.redis.Dir() + "/dump.rdb") // later restarts must start empty
	k.app.start(k.machine.redis)
	k.awaitViews()

	server := redistest.Start(k)
	k.mustRun("OLD=$LOCKKEEPER_REDIS NEW=" + server.URL())
	k.runNextBlock()
	k.stop()
	k.finish()
	k.runNextBlock()
	k.app.start(server)
	k.startAndDrain("players")
	k.runNextBlock()
	k.assertTotals(0)
	k.stop() // before the new server ends
}

func removeLockkeeper(k *task) {
	k.countInPostgres()
	k.startAndDrain("players")
	k.mustRun("lockkeeper run \"Ann's report\" -- true")
	k.serve("lockkeeper schedule run -f nightly.yaml", "", 1)
	k.waitFor("the schedule has a history", func() bool {
		// This fails until the scheduler has joined.
		_, code := k.run("lockkeeper schedule trigger -f nightly.yaml report --wait")
		return code == 0
	})

	count := k.finish("players")
	k.stop()
	k.runNextBlock()

	assert.Equal(k, k.redis("KEYS '*' | sort"), "player:7\nplayer:9")
	const ours = "SELECT count(*) FROM information_schema.columns WHERE table_name || column_name LIKE '%lockkeeper%'"
	assert.Equal(k, k.postgres(ours), "0")
	k.assertCount(k.postgres(pointsQuery), count)
	k.assertCount(k.postgres(viewsQuery), count)
}
