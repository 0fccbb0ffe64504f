package packaging_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
)

// taskPages have steps for an operator, which make sense only in a certain situation.
var taskPages = []string{"docs/operations/flush.md", "docs/operations/maintenance.md"}

// tasks has a function for each section of these pages that has commands, and for the recipes that are only words. It causes
// the situation, does what the section says in words, runs the section's blocks in between, and checks the result. The
// application keeps writing meanwhile, unless the section stops it, and the rows must have what it has counted.
var tasks = map[string]func(*task){
	"Running a flush":                               controlJob,
	"When Redis loses its data":                     refillRedis,
	"When Redis is restored from an older snapshot": keepRowsAfterRollback,
	"After a restore":                               acceptRestore,
	"Dropped tables":                                replaceDroppedTables,
	"Parked keys":                                   retryParked,
	"Troubleshoot flush lag":                        findLateRows,
	"Compare keys with rows":                        repairRows,
	"Rename a column":                               renameColumn,
	"Remove a job":                                  removeJob,
	"Change a password":                             changePassword,
	"Back up and restore":                           restoreDump,
	"Upgrade or move PostgreSQL":                    movePostgres,
	"Upgrade or move Redis":                         moveRedis,
	"Remove Lockkeeper":                             removeLockkeeper,
}

// A task is a reader with the blocks of one section that have not run yet.
type task struct {
	*reader
	blocks []block
	app    *liveApplication
}

// followTasks runs each section of a page with new data.
func followTasks(t *testing.T, m *machine, u used, files map[string]string, blocks []block) {
	page := blocks[0].page
	text, err := os.ReadFile(filepath.Join("..", page))
	require.NoError(t, err)
	for _, match := range heading.FindAllStringSubmatch(string(text), -1) {
		name, follow := match[1], tasks[match[1]]
		section := slices.DeleteFunc(slices.Clone(blocks), func(b block) bool { return b.heading != name })
		if follow == nil && len(section) == 0 {
			continue
		}
		u[name] = true
		t.Run(name, func(t *testing.T) {
			if follow == nil {
				t.Fatal("the table tasks lacks this section")
			}
			k := &task{reader: newReader(t, m, u, files, page), blocks: section}
			t.Cleanup(k.stop)
			k.createData()
			k.app = newLiveApplication(t)
			k.app.start(m.redis)
			follow(k)
			if len(k.blocks) > 0 {
				t.Errorf("this block has not run:\n%s", k.blocks[0].text)
			}
		})
	}
}

// createData makes a player and an article, which no worker has seen yet. The application leaves that player alone.
func (k *task) createData() {
	k.Helper()
	k.forgetJobs()
	k.must("export LOCKKEEPER_DATABASE_PASSWORD=secret && rm -f *.db*")
	k.must(`sed -i -e '/^interval:/d' -e '1i ttl: 1h\ninterval: 100ms' players.yaml views.yaml`) // a busy machine must not end a worker's term
	k.must("sqlite3 blog.db 'CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)'")
	k.redis("HSET player:7 name Ann points 12")
}

// next runs the next block, and returns its output. Only the statements that begin like one of failing must fail.
func (k *task) next(failing ...string) (out string) {
	k.Helper()
	if len(k.blocks) == 0 {
		k.Fatal("the section has no further block")
	}
	text := k.machine.as.Replace(k.blocks[0].text)
	k.blocks = k.blocks[1:]
	for _, statement := range statements(text) {
		if works, ok := k.used.find(services, statement); ok {
			k.serve(statement, works, 1)
			continue
		}
		mustFail := slices.ContainsFunc(failing, func(beginning string) bool { return strings.HasPrefix(statement, beginning) })
		printed, code := k.do(statement)
		if (code != 0) != mustFail {
			k.Fatalf("%s\nexit code %d\n%s", statement, code, printed)
		}
		out += printed
	}
	return out
}

// start starts a worker for the file of a job.
func (k *task) start(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", "", 1)
}

// work starts a worker, and waits until it has written what Redis has.
func (k *task) work(job string) {
	k.Helper()
	k.serve("lockkeeper flush run --migrate -f "+job+".yaml", "epoch=", 1)
	k.drain(job)
}

func (k *task) drain(job string) {
	k.Helper()
	k.must("lockkeeper flush drain -f " + job + ".yaml")
}

// awaitState waits until the status of a job has a text.
func (k *task) awaitState(job, state string) {
	k.Helper()
	out := ""
	defer func() {
		if k.Failed() {
			k.Log(out)
		}
	}()
	k.until("status says "+state, func() bool {
		out, _ = k.do("lockkeeper flush status -f " + job + ".yaml") // fails while a server is down
		return strings.Contains(out, state)
	})
}

func (k *task) redis(command string) string {
	k.Helper()
	return strings.TrimSpace(k.must("redis-cli -u $LOCKKEEPER_REDIS " + command))
}

func (k *task) postgres(query string) string {
	k.Helper()
	return strings.TrimSpace(k.must(fmt.Sprintf(`psql -At "${LOCKKEEPER_DATABASE:-postgres://flusher@127.0.0.1/game}" -c %q`, query)))
}

func (k *task) sqlite(query string) string {
	k.Helper()
	return strings.TrimSpace(k.must(fmt.Sprintf("sqlite3 -cmd '.timeout 120000' blog.db %q", query)))
}

func (k *task) wantEqual(got, want string) {
	k.Helper()
	if got != want {
		k.Errorf("got %q, want %q", got, want)
	}
}

func (k *task) wantIn(out, want string) {
	k.Helper()
	if !strings.Contains(out, want) {
		k.Errorf("%q is missing in\n%s", want, out)
	}
}

func (k *task) wantNotIn(out, unwanted string) {
	k.Helper()
	if strings.Contains(out, unwanted) {
		k.Errorf("%q is in\n%s", unwanted, out)
	}
}

const (
	pointsQuery = "SELECT score FROM player WHERE id = 9"
	viewsQuery  = "SELECT views - 1000 FROM articles WHERE id = 7"
)

func (k *task) number(text string) int {
	k.Helper()
	n, err := strconv.Atoi(text)
	if err != nil {
		k.Fatal(err)
	}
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

func (k *task) wantCount(got string, want int) {
	k.Helper()
	k.wantEqual(got, strconv.Itoa(want))
}

// controlJob also runs the commands of the section's table, and replaces a worker as a deploy does.
func controlJob(k *task) {
	k.countInPostgres()
	k.work("players")
	k.awaitState("players", "OK")
	k.wantIn(k.next(), "players")
	k.start("players")
	for _, command := range []string{"plan", "pause --reason test", "resume", "now", "resync", "step-down --timeout 2m"} {
		k.must("lockkeeper flush " + command + " -f players.yaml")
	}
	k.stop()
	earlier := k.app.awaitWrites()
	k.work("players")
	if points, views := k.number(k.postgres(pointsQuery)), k.number(k.postgres(viewsQuery)); min(points, views) < earlier {
		k.Errorf("after the drain, the rows have %d points and %d views of the %d from before", points, views, earlier)
	}
	k.wantAllInPostgres(0)
}

// wantAllInPostgres ends a task that has called countInPostgres.
func (k *task) wantAllInPostgres(lostViews int) {
	k.Helper()
	count := k.finish("players")
	k.wantCount(k.postgres(pointsQuery), count)
	k.wantCount(k.postgres(viewsQuery), count-lostViews)
}

// crashRedis restarts Redis from a snapshot, which save makes. No change is on its way, so the count that it returns
// is what the rows have.
func (k *task) crashRedis(save func(), jobs ...string) (written int) {
	k.Helper()
	written = k.finish(jobs...)
	k.stop()
	save()
	k.machine.redis.Restart()
	k.must("rm " + k.machine.redis.Dir() + "/dump.rdb") // later restarts are to be empty
	k.app.start(k.machine.redis)
	for _, job := range jobs {
		k.redis("DEL 'lockkeeper:flush:{" + job + "}'") // a lock in the snapshot expires
		k.start(job)
		k.awaitState(job, "REDIS EMPTIED")
	}
	return written
}

// wantLoaded checks the points after a load that prefers the rows. It has discarded those since the crash, up to some moment
// between its start and its end.
func (k *task) wantLoaded(written, beforeLoad, afterLoad int) {
	k.Helper()
	count := k.finish("players")
	if points := k.number(k.postgres(pointsQuery)); points < written+count-afterLoad || points > written+count-beforeLoad {
		k.Errorf("the row has %d points; the application had counted %d at the crash, %d to %d at the load, and %d in all", points, written, beforeLoad, afterLoad, count)
	}
}

func refillRedis(k *task) {
	k.work("players")
	k.work("views")
	written := k.crashRedis(func() { // the snapshot is from before the first run of the jobs
		k.redis("FLUSHALL")
		k.redis("SET other 1")
		k.redis("SAVE")
	}, "players", "views")
	k.redis("HINCRBY player:7 points 1")
	k.wantIn(k.next("lockkeeper flush load"), "player:7")
	beforeLoad := k.app.count()
	k.next()
	afterLoad := k.app.awaitWrites()
	k.next()
	k.wantLoaded(written, beforeLoad, afterLoad)
	k.wantEqual(k.redis("HGET player:7 points"), "12")
	k.wantEqual(k.postgres("SELECT name, score FROM player WHERE id = 7"), "Ann|12")
	k.drain("views")
	k.wantCount(k.sqlite(viewsQuery), k.app.count())
}

func keepRowsAfterRollback(k *task) {
	k.work("players")
	k.redis("SAVE")
	k.redis("HINCRBY player:7 points 100")
	written := k.crashRedis(func() {}, "players")
	k.wantIn(k.must("lockkeeper flush load -f players.yaml --dry-run --prefer database"), "player:7")
	beforeLoad := k.app.count()
	k.must("lockkeeper flush load -f players.yaml --prefer database")
	k.wantLoaded(written, beforeLoad, k.app.awaitWrites())
	k.wantEqual(k.redis("HGET player:7 points"), "112")
}

func acceptRestore(k *task) {
	k.work("views")
	k.sqlite(".backup backup.db")
	k.app.awaitWrites()
	k.drain("views")
	k.stop()
	lost := k.number(k.sqlite(viewsQuery))
	k.sqlite(".restore backup.db")
	lost -= k.number(k.sqlite(viewsQuery))
	k.start("views")
	k.awaitState("views", "RESTORED")
	k.next()
	k.next()
	count := k.finish("views")
	k.wantCount(k.sqlite(viewsQuery), count-lost)
}

func replaceDroppedTables(k *task) {
	k.work("players")
	k.postgres("DROP TABLE lockkeeper_fence")
	const goOn = "lockkeeper flush run --migrate --adopt-database -f players.yaml"
	k.awaitState("players", goOn)
	k.serve(goOn, "", 1)
	k.awaitState("players", "OK: ")
	count := k.finish("players")
	k.wantCount(k.postgres(pointsQuery), count)
}

func retryParked(k *task) {
	k.must("sed -i /no_row/d views.yaml")
	k.redis("INCRBY views:8 5")
	k.work("views")
	k.awaitState("views", "no_row: drop")
	k.wantIn(k.next(), "views:8")
	k.sqlite("INSERT INTO articles VALUES (8, 0)")
	k.wantNotIn(k.next(), "views:8")
	k.wantEqual(k.sqlite("SELECT views FROM articles WHERE id = 8"), "5")
	count := k.finish("views")
	k.wantCount(k.sqlite(viewsQuery), count)
}

// findLateRows follows the first row of the section's table.
func findLateRows(k *task) {
	k.must("cp players.yaml follows.yaml && sed -i /follow/d players.yaml")
	k.work("players")
	k.awaitState("players", "OK")
	k.wantIn(k.next("lockkeeper flush verify"), "player:7")
	k.stop()
	k.work("follows")
	k.wantEqual(k.postgres("SELECT name FROM player WHERE id = 7"), "Ann")
	count := k.finish("follows")
	k.wantCount(k.postgres(pointsQuery), count)
}

func repairRows(k *task) {
	k.work("players")
	k.postgres("UPDATE player SET score = 0")
	k.next()
	k.wantEqual(k.postgres("SELECT score FROM player WHERE id = 7"), "12")
	count := k.finish("players")
	k.wantCount(k.postgres(pointsQuery), count)
}

func renameColumn(k *task) {
	k.work("players")
	k.next()
	k.redis("HSET player:8 name Bob")
	k.awaitState("players", "MAPPING PAUSED")
	k.stop()
	k.work("players")
	k.next()
	k.wantEqual(k.postgres("SELECT nickname FROM player WHERE id < 9 ORDER BY id"), "Ann\nBob")
	count := k.finish("players")
	k.wantCount(k.postgres(pointsQuery), count)
}

func removeJob(k *task) {
	k.work("views")
	count := k.finish()
	k.next()
	k.stop()
	k.wantIn(k.must("lockkeeper status"), "views")
	k.next()
	k.wantNotIn(k.must("lockkeeper status"), "views")
	k.wantCount(k.sqlite(viewsQuery), count)
}

func changePassword(k *task) {
	k.countInPostgres()
	k.redis("ACL SETUSER locks reset on '>old' allkeys allchannels +@all")
	k.must("echo old >password")
	k.serve("LOCKKEEPER_REDIS_PASSWORD_FILE=password lockkeeper flush run --migrate -f players.yaml --redis redis://locks@"+k.machine.redis.Addr(), "epoch=", 1)
	k.redis("ACL SETUSER locks '>new'")
	k.must("echo new >next && mv next password")
	k.redis("ACL SETUSER locks '<old'")
	k.redis("CLIENT KILL USER locks")
	k.awaitViews()
	k.wantAllInPostgres(0)
}

// awaitViews waits until PostgreSQL has a view that the application counts from now on.
func (k *task) awaitViews() {
	k.Helper()
	count := k.app.awaitWrites()
	k.until("the worker goes on", func() bool { return k.number(k.postgres(viewsQuery)) >= count })
}

func restoreDump(k *task) {
	k.countInPostgres()
	k.work("players")
	k.must("URL=postgres://flusher@" + k.machine.database.Addr() + "/game && pg_dump --format custom --file game.dump $URL")
	k.awaitViews()
	k.next()
	k.stop() // only so that the test knows what the restore loses
	k.serve("lockkeeper flush run -f players.yaml", "epoch=", 1)
	lost := k.number(k.postgres(viewsQuery))
	k.next()
	lost -= k.number(k.postgres(viewsQuery))
	k.next()
	k.awaitState("players", "RESTORED")
	for _, command := range []string{"resume --accept-restored", "drain", "parked retry --in-doubt"} {
		k.must("lockkeeper flush " + command + " -f players.yaml")
	}
	k.wantAllInPostgres(lost)
}

// countInPostgres adds the mapping of views.yaml to players.yaml, so that a task also has to keep a count exact.
func (k *task) countInPostgres() {
	k.Helper()
	k.must("sed '1,/^mappings:/d' views.yaml >>players.yaml")
	k.postgres("DROP TABLE IF EXISTS articles; CREATE TABLE articles (id bigint PRIMARY KEY, views bigint); INSERT INTO articles VALUES (7, 1000)")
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
	k.work("players")
	k.must(upgradeInPlace)
	if err := k.machine.database.Restart(); err != nil {
		k.Fatal(err)
	}
	k.awaitViews()

	server := sqltest.Start(k, sqltest.Postgres)
	k.must("psql " + server.URL("postgres") + " -c 'CREATE ROLE flusher LOGIN' -c 'CREATE DATABASE game OWNER flusher'")
	k.must("OLD=postgres://flusher@" + k.machine.database.Addr() + "/game NEW=postgres://flusher@" + server.Addr() + "/game")
	k.stop()
	k.next()
	k.next()
	k.wantAllInPostgres(0)

	k.stop()
	k.must("unset LOCKKEEPER_DATABASE")
	k.start("players")
	k.awaitState("players", "OTHER DATABASE")
}

func moveRedis(k *task) {
	k.countInPostgres()
	k.work("players")
	k.app.stop() // it could not tell whether a write without an answer counts
	k.redis("SHUTDOWN SAVE")
	k.machine.redis.Restart("--repl-diskless-sync-delay", "0")
	k.must("rm " + k.machine.redis.Dir() + "/dump.rdb") // later restarts are to be empty
	k.app.start(k.machine.redis)
	k.awaitViews()

	server := redistest.Start(k)
	k.must("OLD=$LOCKKEEPER_REDIS NEW=" + server.URL())
	k.next()
	k.stop()
	k.finish()
	k.next()
	k.app.start(server)
	k.work("players")
	k.next()
	k.wantAllInPostgres(0)
	k.stop() // before the new server ends
}

func removeLockkeeper(k *task) {
	k.countInPostgres()
	k.work("players")
	k.must("lockkeeper run \"Ann's report\" -- true")
	k.serve("lockkeeper schedule run -f nightly.yaml", "", 1)
	k.until("the schedule has a history", func() bool {
		_, code := k.do("lockkeeper schedule trigger -f nightly.yaml report --wait") // fails until the process has joined
		return code == 0
	})
	count := k.finish("players")
	k.stop()
	k.next()
	k.wantEqual(k.redis("KEYS '*' | sort"), "player:7\nplayer:9")
	k.wantEqual(k.postgres("SELECT count(*) FROM information_schema.columns WHERE table_name || column_name LIKE '%lockkeeper%'"), "0")
	k.wantCount(k.postgres(pointsQuery), count)
	k.wantCount(k.postgres(viewsQuery), count)
}
