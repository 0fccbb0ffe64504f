package metrics

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/web"
)

// A Process collects this process's metrics and serves them on the --metrics address. Without that flag it is nil,
// and Trace, Schedule, Transactions and Close are no-ops.
type Process struct {
	*prometheus.Registry
	server    *http.Server
	serving   sync.WaitGroup
	locks     *lockkeeper.Client
	collector *monitor.Collector

	leaders                  *leaderGauge
	reloadOK                 *prometheus.GaugeVec
	leases                   prometheus.Gauge
	lost, late               prometheus.Counter
	renewals                 *prometheus.CounterVec
	renewalSeconds, wait     prometheus.Histogram
	runs                     *prometheus.CounterVec
	flushRows                *prometheus.CounterVec
	flushTaken, flushDropped *prometheus.CounterVec
	flushDiscarded           *prometheus.CounterVec
	flushTransactionSeconds  *prometheus.HistogramVec
}

// AddFlag adds the --metrics flag to a command.
func AddFlag(c *cobra.Command, address *string) {
	c.Flags().StringVar(address, "metrics", "", "serve /metrics, /healthz, /readyz and /check/... on this `address`, such as "+exampleAddress+
		"; anyone who can connect can see lock, job and table names")
}

const exampleAddress = "127.0.0.1:7576"

// A Conn is a lockkeeper.Conn that also reports whether Redis is responding.
type Conn interface {
	lockkeeper.Conn
	Ready() error
}

// Listen serves metrics and health checks on address until Close is called. It returns nil if address is "". The
// checks cover all schedules, flush jobs and locks under prefix.
func Listen(ctx context.Context, log *slog.Logger, address string, conn Conn, prefix string) (*Process, error) {
	if address == "" {
		return nil, nil
	}

	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, cli.Exit(listenExitCode(err), fmt.Errorf("--metrics %s: %w; use a local address with a free port, such as --metrics %s",
			cli.QuoteArg(address), reasonOf(err), exampleAddress))
	}

	locks, err := lockkeeper.New(conn, lockkeeper.Config{Prefix: prefix, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		_ = listener.Close()
		return nil, err
	}

	p := newProcess(locks)
	p.serve(log, listener, conn.Ready)
	return p, nil
}

// serve starts the HTTP server. A listener failure is logged, and doesn't stop the process.
func (p *Process) serve(log *slog.Logger, listener net.Listener, ready func() error) {
	p.server = &http.Server{
		Handler:        p.handler(ready),
		ReadTimeout:    5 * time.Second,
		WriteTimeout:   10 * time.Second,
		IdleTimeout:    2 * time.Minute,
		MaxHeaderBytes: 32 << 10,
		ErrorLog:       slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	p.serving.Go(func() {
		if err := p.server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			log.Warn("the metrics server has failed; continuing without it", "error", err)
		}
	})
	log.Debug("serves metrics", "url", "http://"+listener.Addr().String()+"/metrics")
}

// listenExitCode tells a service manager whether to restart the process. The port may become free, and the host may get
// the address, but a malformed address or a privileged port needs a change of configuration.
func listenExitCode(err error) int {
	_, isFromKernel := errors.AsType[*os.SyscallError](err)
	if isFromKernel && !errors.Is(err, os.ErrPermission) {
		return cli.ExitUnavailable
	}

	return cli.ExitUsage
}

// reasonOf returns the error without the address, because the message already has it.
func reasonOf(err error) error {
	if address, ok := errors.AsType[*net.AddrError](err); ok {
		return errors.New(address.Err)
	}

	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Err
	}

	return err
}

// Close stops the server immediately, without waiting for in-flight requests.
func (p *Process) Close() {
	if p != nil {
		_ = p.server.Close() // the process is exiting anyway
		p.serving.Wait()
		p.collector.Close()
		_ = p.locks.Close(context.Background()) // it holds no lock
	}
}

func (p *Process) handler(ready func() error) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", Handler(p))
	mux.Handle("GET "+web.Checks, web.ChecksHandler(p.collector))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "OK") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}

		_, _ = fmt.Fprintln(w, "OK: Redis answers") // fails if the client has disconnected
	})
	return mux
}

// buckets, in seconds, range from a request to a local Redis to the wait for a long job.
var buckets = []float64{0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10, 60, 300, 1800, 7200}

func newProcess(locks *lockkeeper.Client) *Process {
	counter := func(name, help string) prometheus.CounterOpts {
		return prometheus.CounterOpts{Name: "lockkeeper_" + name, Help: help}
	}
	gauge := func(name, help string) prometheus.GaugeOpts {
		return prometheus.GaugeOpts{Name: "lockkeeper_" + name, Help: help}
	}
	seconds := func(name, help string) prometheus.HistogramOpts {
		return prometheus.HistogramOpts{Name: "lockkeeper_" + name + "_seconds", Help: help, Buckets: buckets}
	}

	p := &Process{
		Registry:                prometheus.NewRegistry(),
		locks:                   locks,
		collector:               monitor.NewCollector(locks),
		leaders:                 newLeaderGauge(prometheus.NewGaugeVec(gauge("leader", "1 if this process holds the lock for its work, 0 if it is a standby."), []string{"name"})),
		reloadOK:                prometheus.NewGaugeVec(gauge("schedule_reload_ok", "0 if the last reload of the schedule config file failed, 1 otherwise. Requires --reload."), []string{"schedule"}),
		leases:                  prometheus.NewGauge(gauge("leases", "Number of locks held by this process.")),
		lost:                    prometheus.NewCounter(counter("leases_lost_total", "Total number of locks that this process lost before releasing them.")),
		late:                    prometheus.NewCounter(counter("woken_late_total", "Total number of times this process was late to renew or check its locks because of CPU starvation or a suspended process or host.")),
		renewals:                prometheus.NewCounterVec(counter("renewals_total", "Total number of lock renewal requests, by result (ok or failed)."), []string{"result"}),
		renewalSeconds:          prometheus.NewHistogram(seconds("renewal", "Duration of lock renewal requests.")),
		wait:                    prometheus.NewHistogram(seconds("wait", "Time spent waiting for a lock, whether or not it was acquired.")),
		runs:                    prometheus.NewCounterVec(counter("schedule_runs_total", "Total number of runs finished by this process, by outcome. A run with retries counts once."), []string{"schedule", "name", "outcome"}),
		flushRows:               prometheus.NewCounterVec(counter("flush_rows_total", "Total number of rows written by this process, by operation (upsert or delete)."), []string{"name", "table", "op"}),
		flushTaken:              prometheus.NewCounterVec(counter("flush_taken_entries_total", "Total number of entries that this process consumed from Redis and wrote to the database."), []string{"name", "table"}),
		flushDropped:            prometheus.NewCounterVec(counter("flush_dropped_values_total", "Total number of values dropped by this process because their row or its parent row was missing (no_row: drop)."), []string{"name", "table"}),
		flushDiscarded:          prometheus.NewCounterVec(counter("flush_discarded_fields_total", "Total number of unmapped fields in the entries that this process consumed and wrote, estimated from a sample."), []string{"name", "table"}),
		flushTransactionSeconds: prometheus.NewHistogramVec(seconds("flush_transaction", "Duration of database transactions."), []string{"name"}),
	}
	p.MustRegister(p.leaders.vec, p.reloadOK, p.leases, p.lost, p.late, p.renewals, p.renewalSeconds, p.wait, p.runs, p.flushRows, p.flushTaken, p.flushDropped, p.flushDiscarded, p.flushTransactionSeconds)
	return p
}

// Trace returns hooks that record a lock client's events. The named locks are exported in lockkeeper_leader.
func (p *Process) Trace(names ...string) *lockkeeper.Trace {
	if p == nil {
		return nil
	}

	p.leaders.setNames(names)
	count := func(lease *lockkeeper.Lease, by float64) {
		p.leases.Add(by)
		p.leaders.add(lease.Name(), by)
	}
	renewed, failed := p.renewals.WithLabelValues("ok"), p.renewals.WithLabelValues("failed")
	return &lockkeeper.Trace{
		Acquire: func(t lockkeeper.AcquireTrace) {
			if t.Wait {
				p.wait.Observe(t.Took.Seconds())
			}
		},
		Grant: func(t lockkeeper.GrantTrace) { count(t.Lease, 1) },
		End:   func(t lockkeeper.EndTrace) { count(t.Lease, -1) },
		Lose:  func(lockkeeper.LoseTrace) { p.lost.Inc() },
		Late:  func(time.Duration) { p.late.Inc() },
		Renew: func(t lockkeeper.RenewTrace) {
			p.renewalSeconds.Observe(t.Took.Seconds())
			if t.Err != nil {
				failed.Inc()
			} else {
				renewed.Inc()
			}
		},
	}
}

// Transactions returns a hook that records a flush job's transactions.
func (p *Process) Transactions(job string) func(flush.TransactionTrace) {
	if p == nil {
		return nil
	}

	took := p.flushTransactionSeconds.WithLabelValues(job)
	return func(t flush.TransactionTrace) {
		took.Observe(t.Took.Seconds())
		if t.Err != nil {
			return
		}

		for table, stats := range t.Tables {
			p.flushRows.WithLabelValues(job, table, "upsert").Add(float64(stats.Upserts))
			p.flushRows.WithLabelValues(job, table, "delete").Add(float64(stats.Deletes))
			p.flushTaken.WithLabelValues(job, table).Add(float64(stats.Taken))
			p.flushDropped.WithLabelValues(job, table).Add(float64(stats.Dropped))
			p.flushDiscarded.WithLabelValues(job, table).Add(float64(t.Discarded[table]))
		}
	}
}
