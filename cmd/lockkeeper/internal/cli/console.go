package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Console holds the clients for a short-lived command that reads from Redis or changes a setting there. Commands that
// hold a lock create their own clients.
type Console struct {
	*App
	Server *Server
	Locks  *lockkeeper.Client
}

// OnConsole connects to Redis, calls run, and closes the connection. ttl is the lock TTL, or 0 for the default.
func (a *App) OnConsole(ttl time.Duration, run func(*Console) error) error {
	s, err := a.Connect()
	if err != nil {
		return err
	}
	defer s.Close()

	locks, err := a.NewLocks(s.Conn, ttl)
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close(context.Background()) }() // the client holds no lock

	return run(&Console{App: a, Server: s, Locks: locks})
}

// NewCollector returns a collector for a one-time snapshot of Lockkeeper's state in Redis. It waits for up to a minute,
// because scanning ten million keys takes several seconds. The caller must close it.
func (c *Console) NewCollector() *monitor.Collector {
	collector := monitor.NewCollector(c.Locks)
	collector.Commands = c.Commands()
	collector.SetTimeout(time.Minute)
	return collector
}

// Remark prints a line on standard error that is not part of the command's result.
func (c *Console) Remark(format string, args ...any) {
	c.Notef(errorPrefix+"%s\n", text.Line(fmt.Sprintf(format, args...)))
}
