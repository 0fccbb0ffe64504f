package redistest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func connTo(t *testing.T, addr string) *Conn {
	t.Helper()
	conn := NewConn(addr)
	t.Cleanup(conn.Close)
	return conn
}

func TestConnSuite(t *testing.T) {
	t.Parallel()
	Suite(t, func(t *testing.T, to Target) lockkeeper.Conn {
		conn := connTo(t, to.Addr)
		conn.User, conn.Password, conn.DB, conn.TLS = to.User, to.Password, to.DB, to.TLS
		conn.ping = time.Hour
		return conn
	})
	TimingSuite(t, func(t *testing.T, to Target) lockkeeper.Conn { return to.Bridge.Conn(t, to.Addr) })
}

func TestConnSurvivesErrorReplies(t *testing.T) {
	t.Parallel()
	conn := connTo(t, Start(t).Addr())

	_, err := conn.EvalSha(t.Context(), "ffffffffffffffffffffffffffffffffffffffff", nil, nil)
	assertReplyCode(t, err, "NOSCRIPT")

	_, err = conn.Eval(t.Context(), `return redis.error_reply('MINE not today')`, nil, nil)
	assertReplyCode(t, err, "MINE")

	_, err = conn.Eval(t.Context(), `return {1, redis.error_reply('NESTED x'), 2}`, nil, nil)
	assertReplyCode(t, err, "NESTED")

	ping(t, conn)
	assert.Equal(t, len(conn.open), 1, "error replies must not close the connection")
	assert.Equal(t, conn.Requests(), 4)
}

func TestConnAuthenticatesAsACLUser(t *testing.T) {
	t.Parallel()
	server := Start(t, Args("--user", "worker", "on", ">pw", "~lock:*", "&*", "+@all"))
	conn := connTo(t, server.Addr())
	conn.User, conn.Password = "worker", "pw"

	_, err := conn.Do(t.Context(), "SET", "lock:a", "1")
	assert.NoError(t, err)

	_, err = conn.Do(t.Context(), "SET", "other", "1")
	assertReplyCode(t, err, "NOPERM")

	bad := connTo(t, server.Addr())
	bad.User, bad.Password = "worker", "wrong"
	_, err = bad.Do(t.Context(), "PING")
	assertReplyCode(t, err, "WRONGPASS")
}

func TestConnHonorsCancellation(t *testing.T) {
	t.Parallel()
	server := Start(t)
	conn := connTo(t, server.Addr())
	ping(t, conn)
	server.Pause()
	defer server.Resume()

	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for conn.Requests() < 2 {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	_, err := conn.Do(ctx, "PING")
	assert.ErrorIs(t, err, context.Canceled)

	_, err = conn.Do(ctx, "PING")
	assert.ErrorIs(t, err, context.Canceled, "the context was already canceled")
	assert.Equal(t, len(conn.open), 0, "failed calls must close their connections")
}

func TestConnConcurrentUseAndClose(t *testing.T) {
	t.Parallel()
	conn := connTo(t, Start(t).Addr())

	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			for j := range 100 {
				want := fmt.Sprint(i, " ", j)
				got, err := conn.Do(t.Context(), "ECHO", want)
				assert.NoError(t, err)
				assert.Equal(t, got, any(want))
			}
		})
	}
	wg.Wait()

	conn.Close()
	conn.Close() // does nothing
	_, err := conn.Do(t.Context(), "PING")
	assert.ErrorIs(t, err, errClosed, "after Close")
}
