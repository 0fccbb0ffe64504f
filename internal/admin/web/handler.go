package web

import (
	"cmp"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// Config configures a Handler.
type Config struct {
	Collector *monitor.Collector

	// Metrics serves /metrics. Leave it nil if the program exposes its own metrics.
	Metrics http.Handler

	// Hosts lists the hostnames that browsers may use, in addition to localhost and IP addresses. This prevents DNS
	// rebinding: another site can point its name at this server, but the browser then sends that name.
	//
	// Include a port, as in ops.example.com:8080, to stop pages on the host's other ports from performing actions
	// through a proxy that strips the port.
	Hosts []string

	// Authenticate is middleware that rejects unauthorized users on all paths except /healthz and /readyz. It must call
	// [WithUser] to allow actions. It can be nil if only authorized viewers can reach the address.
	Authenticate func(http.Handler) http.Handler

	// OutputFor is who may see the output of runs.
	OutputFor Audience

	// Log records user actions. If nil, nothing is logged.
	Log *slog.Logger
}

// Handler returns the handler for all routes.
func Handler(cfg Config) http.Handler {
	log := cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	h := &handler{collector: cfg.Collector, log: log, outputFor: cfg.OutputFor, serial: make(chan struct{}, 1)}
	inside := http.NewServeMux()
	for path, serve := range map[string]http.HandlerFunc{
		"/api/v1/status":                                 h.status,
		"/api/v1/locks":                                  h.locks,
		"/api/v1/locks/{name}":                           h.lock,
		"/api/v1/schedules":                              h.schedules,
		"/api/v1/schedules/{schedule}":                   h.schedule,
		"/api/v1/schedules/{schedule}/jobs/{job}/runs":   h.runs,
		"/api/v1/schedules/{schedule}/jobs/{job}/output": h.output,
		"/api/v1/flush":                                  h.flushes,
		"/api/v1/flush/{job}":                            h.flush,
		"/api/v1/flush/{job}/parked":                     h.parked,
		"/api/v1/events":                                 h.events,
		"/api/v1/actions":                                h.auditLog,

		"/{$}":                        h.homePage,
		"/schedules/{schedule}":       h.schedulePage,
		"/schedules/{schedule}/{job}": h.jobPage,
		"/flush/{job}":                h.flushPage,
		"/locks":                      h.locksPage,
		"/locks/{name}":               h.lockPage,
		"/assets/{file}":              h.assets,
	} {
		inside.HandleFunc("GET "+path, serve)
	}

	for i := range actions {
		a := &actions[i]
		inside.HandleFunc("POST "+a.path, h.withRequest(a, h.act))
		if a.confirm != nil {
			inside.HandleFunc("GET "+a.path, h.withRequest(a, h.confirmationPage))
		}
	}

	inside.Handle("GET "+Checks, ChecksHandler(cfg.Collector))
	inside.HandleFunc("GET /check", func(w http.ResponseWriter, r *http.Request) {
		target := url.URL{Path: "check/", RawQuery: r.URL.RawQuery}
		redirect(w, target.String(), http.StatusTemporaryRedirect)
	})
	if cfg.Metrics != nil {
		inside.Handle("GET /metrics", cfg.Metrics)
	}

	users := rejoinNames(inside)
	if cfg.Authenticate != nil {
		users = cfg.Authenticate(users)
	}

	all := http.NewServeMux()
	all.HandleFunc("GET /healthz", h.health)
	all.HandleFunc("GET /readyz", h.ready)

	own := parseSites(cfg.Hosts)
	all.Handle("/", own.rejectCrossOrigin(users))
	return guard(own, all)
}

// A handler serves the collector's data.
type handler struct {
	collector *monitor.Collector
	log       *slog.Logger
	outputFor Audience
	results   results
	serial    chan struct{} // a semaphore for action.isSerial
}

// guard rejects requests for unknown hostnames, and sets headers that prevent caching and framing.
func guard(own allowedSites, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Cache-Control", "no-store")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "same-origin") // with no-referrer, browsers would send forms with the origin "null"
		header.Set("Content-Security-Policy", "default-src 'none'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		if !own.allowsHost(r.Host) {
			http.Error(w, "this host name is not allowed: use localhost or an IP address, or allow it with --host NAME (Config.Hosts in Go)", http.StatusMisdirectedRequest)
			return
		}

		next.ServeHTTP(w, r)
	})
}
