package dashboard

import (
	"cmp"
	"log/slog"
	"net/http"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
	"github.com/lockkeeper/lockkeeper/internal/logging"
)

// Config configures a [Page]. The zero value works for access through localhost.
type Config struct {
	// Hosts lists the hostnames that browsers use to reach the dashboard. localhost and IP addresses are
	// always allowed. Requests for other names are rejected, because they could come from another site.
	//
	// Behind a plain HTTP proxy, include the proxy's port, as in "ops.example.com:8080", so that pages
	// served from other ports on that host can't perform actions.
	Hosts []string

	// OutputForAll lets every visitor see the output of runs. Output may contain secrets, so by default it is
	// shown only to users that [WithUser] allows to act.
	OutputForAll bool

	// Logger records user actions. If nil, only warnings and errors are logged, to [lockkeeper.Client.Logger].
	Logger *slog.Logger
}

// A Page is an [http.Handler] that serves the dashboard for all schedules, flush jobs and locks in a
// client's Redis.
type Page struct {
	collector *monitor.Collector
	handler   http.Handler
}

// New returns a Page that queries Redis through the given client and shows the locks under its prefix.
// Close the Page before closing the client.
func New(locks *lockkeeper.Client, cfg Config) *Page {
	collector := monitor.NewCollector(locks)
	collector.Record()
	settings := web.Config{Collector: collector, Hosts: cfg.Hosts, Log: cmp.Or(cfg.Logger, logging.Fallback(locks.Logger))}
	if cfg.OutputForAll {
		settings.OutputFor = web.Everyone
	}

	return &Page{collector, web.Handler(settings)}
}

func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) { p.handler.ServeHTTP(w, r) }

// Close cancels the Page's Redis requests and waits for them to return.
func (p *Page) Close() { p.collector.Close() }

// WithUser returns r with a username attached. Call it from your authentication middleware.
//
// If mayAct is true, the user can perform actions such as pausing a job, stopping a run or breaking a
// lock. Otherwise, access is read-only.
func WithUser(r *http.Request, name string, mayAct bool) *http.Request {
	return web.WithUser(r, name, mayAct)
}
