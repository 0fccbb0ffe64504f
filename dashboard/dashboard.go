package dashboard

import (
	"log/slog"
	"net/http"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/web"
)

// Config has the settings of a Page. The zero value is ready to use on this machine.
type Config struct {
	// Hosts are the names under which browsers reach the page. localhost and IP addresses always
	// work. Requests under other names are refused, since a foreign site could send them.
	// Behind a proxy on plain HTTP, add its port, as in "ops.example.com:8080": pages on other ports
	// of that name then can't act.
	Hosts []string

	// OutputForAll shows the output of runs to all users. Output can hold secrets, so otherwise a
	// user that [WithUser] names sees it only with the right to act.
	OutputForAll bool

	// Logger gets the actions of users. nil logs nothing.
	Logger *slog.Logger
}

// A Page is an http.Handler that shows all schedules, flushes and locks on the Redis of a client.
type Page struct {
	collector *monitor.Collector
	handler   http.Handler
}

// New makes a page. It shows the locks that have the client's prefix, and sends its requests through
// the client. Close it before the client.
func New(locks *lockkeeper.Client, cfg Config) *Page {
	collector := monitor.NewCollector(locks)
	collector.Record()
	return &Page{collector, web.Handler(web.Config{Collector: collector, Hosts: cfg.Hosts, OutputForAll: cfg.OutputForAll, Log: cfg.Logger})}
}

func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.handler.ServeHTTP(w, r) }

// Close ends the requests to Redis, and waits for them.
func (p *Page) Close() { p.collector.Close() }

// WithUser returns the request with the name of its user. If mayAct is true, the user may also act: for
// example, pause a job, stop a run or break a lock. Call it in a handler that wraps the page and knows
// the user.
func WithUser(r *http.Request, name string, mayAct bool) *http.Request {
	return web.WithUser(r, name, mayAct)
}
