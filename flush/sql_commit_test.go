package flush_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A stallingNetwork withholds one statement on its way to MySQL or MariaDB. The server's end of that connection stays
// open, as it does behind a proxy.
type stallingNetwork struct {
	env       *flushtest.Env
	statement atomic.Pointer[string] // the statement to withhold
	stalled   chan func()            // receives a function that delivers it
}

type stallingConn struct {
	net.Conn
	network   *stallingNetwork
	isStalled atomic.Bool
}

// useStallingNetwork gives env a sink on an otherwise plain pool.
func useStallingNetwork(env *flushtest.Env, maxConns int) *stallingNetwork {
	n := &stallingNetwork{env: env, stalled: make(chan func(), 1)}
	_, source := dataSource(env, "")
	cfg, err := mysql.ParseDSN(source)
	env.RequireNoError(err)
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return &stallingConn{Conn: conn, network: n}, err
	}
	connector, err := mysql.NewConnector(cfg)
	env.RequireNoError(err)

	pool := sql.OpenDB(connector)
	env.T.Cleanup(func() { _ = pool.Close() })
	pool.SetMaxOpenConns(maxConns)
	env.Sink = env.NewSink(pool)
	return n
}

func (c *stallingConn) Write(packet []byte) (int, error) {
	statement := c.network.statement.Load()
	if statement == nil || !bytes.HasSuffix(packet, []byte(*statement)) {
		return c.Conn.Write(packet)
	}
	c.network.statement.Store(nil)
	c.isStalled.Store(true)
	withheld := bytes.Clone(packet)
	c.network.stalled <- sync.OnceFunc(func() {
		_, _ = c.Conn.Write(withheld)
		_ = c.Conn.Close()
	})
	return len(packet), nil
}

func (c *stallingConn) Close() error {
	if c.isStalled.Load() {
		return c.SetDeadline(time.Now())
	}
	return c.Conn.Close()
}

// stallPass runs a pass until it sends statement. It then cancels the pass, which stands in for the write's timeout.
func (n *stallingNetwork) stallPass(session *flush.Session, statement string) (deliver func()) {
	t := n.env.T
	ctx, cancel := context.WithCancel(t.Context())
	n.statement.Store(&statement)
	result := make(chan error, 1)
	go func() {
		_, err := session.Pass(ctx)
		result <- err
	}()
	deliver = <-n.stalled
	t.Cleanup(deliver)

	cancel()
	select {
	case err := <-result:
		assert.Error(t, err)
	case <-time.After(20 * time.Second):
		t.Fatal("the pass still waits for its " + statement)
	}
	return deliver
}

// go-sql-driver/mysql sends COMMIT and ROLLBACK without watching a context; see its transaction.go.
func TestUnansweredCommitMaySucceedLater(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		counter  string
		maxConns int
		want     string
	}{
		"counter":                {counter: "added", want: "7;0;0"},
		"pool of one connection": {counter: "added", maxConns: 1, want: "7;0;0"},
		"value changes back":     {counter: "copied", want: "1;0;0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateCounts()
				network := useStallingNetwork(env, c.maxConns)
				session := env.NewSession()
				set := func(n string) { env.SetMarked("n", "1", n) }
				set("1")
				env.PassUntilIdle(session)
				set("5")

				deliverCommit := network.stallPass(session, "COMMIT")
				set("1")
				var retry sync.WaitGroup
				retry.Go(func() { _, _ = session.Pass(t.Context()) }) // it may fail, because the commit overtakes it
				env.Database.WaitForBlockedSession(t, env.DB)
				deliverCommit()
				retry.Wait()
				env.PassUntilFlushed(session)

				env.AssertRows(flushtest.SelectCounts, c.want)
			}, flushtest.CounterCases()[c.counter].Mapping)
		})
	}
}

func TestUnansweredRollbackDoesNotBlockThePass(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		network := useStallingNetwork(env, 0)
		session := env.NewSession()
		env.PassUntilIdle(session)
		env.Do("HSET", "n", 1, 5)

		network.stallPass(session, "ROLLBACK")
	}, viewsWithFunc(func(context.Context, *sql.Tx, []flush.Entry) error { return errors.New("rejected") }))
}

// After a deadlock, a further statement would commit on its own. A trigger reports one here, and a MyISAM table keeps
// the evidence of later updates.
func TestCheckpointIsNotWrittenAfterAFailedStatement(t *testing.T) {
	t.Parallel()
	items := flush.Mapping{
		Keys: "item:{id}", Table: "items", Create: true,
		Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "sku", Field: "data.sku", Type: flush.Text}},
	}
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		env.PassUntilIdle(session)
		env.Exec("CREATE TABLE updates (n int) ENGINE = MyISAM",
			"CREATE TRIGGER record AFTER UPDATE ON lockkeeper_fence FOR EACH ROW INSERT INTO updates VALUES (1)",
			"CREATE TRIGGER fail BEFORE INSERT ON lockkeeper_fence FOR EACH ROW SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213")
		env.SetMarked("item:7", "data", `{"sku": "A1"}`) // the first JSON field is recorded in lockkeeper_fence

		_, err := session.Pass(t.Context())

		assert.Error(t, err)
		env.AssertRows("SELECT count(*) FROM updates", "0")
	}, items)
}
