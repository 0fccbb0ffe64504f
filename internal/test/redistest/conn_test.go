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
	c := NewConn(addr)
	t.Cleanup(c.Close)
	return c
}

func TestConnSuite(t *testing.T) {
	t.Parallel()
	Suite(t, func(t *testing.T, to Target) lockkeeper.Conn {
		c := connTo(t, to.Addr)
		c.User, c.Password, c.DB, c.TLS = to.User, to.Password, to.DB, to.TLS
		c.ping = time.Hour
		return c
	})
	TimingSuite(t, func(t *testing.T, to Target) lockkeeper.Conn { return to.Bridge.Conn(t, to.Addr) })
}

func TestConnServerErrors(t *testing.T) {
	t.Parallel()
	c := connTo(t, Start(t).Addr())
	_, err := c.EvalSha(t.Context(), "ffffffffffffffffffffffffffffffffffffffff", nil, nil)
	assertReplyCode(t, err, "NOSCRIPT")
	_, err = c.Eval(t.Context(), `return redis.error_reply('MINE not today')`, nil, nil)
	assertReplyCode(t, err, "MINE")
	_, err = c.Eval(t.Context(), `return {1, redis.error_reply('NESTED x'), 2}`, nil, nil)
	assertReplyCode(t, err, "NESTED")
	if got, err := c.Do(t.Context(), "PING"); got != "PONG" || err != nil {
		t.Errorf("after errors PING = %v, %v", got, err)
	}
	if got := len(c.open); got != 1 {
		t.Errorf("%d connections, want the one that was fine all the time", got)
	}
	assert.Equal(t, c.Requests(), 4)
}

func TestConnUser(t *testing.T) {
	t.Parallel()
	s := Start(t, Args("--user", "worker", "on", ">pw", "~lock:*", "&*", "+@all"))
	c := connTo(t, s.Addr())
	c.User, c.Password = "worker", "pw"
	if _, err := c.Do(t.Context(), "SET", "lock:a", "1"); err != nil {
		t.Errorf("SET lock:a: %v", err)
	}
	_, err := c.Do(t.Context(), "SET", "other", "1")
	assertReplyCode(t, err, "NOPERM")
	bad := connTo(t, s.Addr())
	bad.User, bad.Password = "worker", "wrong"
	_, err = bad.Do(t.Context(), "PING")
	assertReplyCode(t, err, "WRONGPASS")
}

func TestConnContext(t *testing.T) {
	t.Parallel()
	s := Start(t)
	c := connTo(t, s.Addr())
	if _, err := c.Do(t.Context(), "PING"); err != nil {
		t.Fatal(err)
	}
	s.Pause()
	defer s.Resume()

	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for c.Requests() < 2 {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	_, err := c.Do(ctx, "PING")
	assert.ErrorIs(t, err, context.Canceled)
	_, err = c.Do(ctx, "PING")
	assert.ErrorIs(t, err, context.Canceled, "a call with a context that is over")
	if len(c.open) != 0 {
		t.Errorf("%d connections kept, want those of failed calls closed", len(c.open))
	}
}

func TestConnConcurrentUseAndClose(t *testing.T) {
	t.Parallel()
	c := connTo(t, Start(t).Addr())
	var wg sync.WaitGroup
	for i := range 16 {
		wg.Go(func() {
			for j := range 100 {
				want := fmt.Sprint(i, " ", j)
				if got, err := c.Do(t.Context(), "ECHO", want); got != want || err != nil {
					t.Errorf("ECHO %s = %v, %v", want, got, err)
				}
			}
		})
	}
	wg.Wait()
	c.Close()
	c.Close() // does nothing
	_, err := c.Do(t.Context(), "PING")
	assert.ErrorIs(t, err, errClosed, "after Close")
}
