package main

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// servers are one Redis, or the primaries of a cluster.
type servers struct {
	name      string
	addrs     []string
	rdb       redis.UniversalClient
	primaries []*redis.Client
}

// newClient returns a client of one server, or of a cluster if there are several addresses. It reaches the servers that
// are in proxies by the addresses there.
func newClient(addrs []string, proxies map[string]string) redis.UniversalClient {
	o := &redis.UniversalOptions{Addrs: addrs}
	if len(proxies) > 0 {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, proxies[addr])
		}
	}

	return redis.NewUniversalClient(o)
}

// connect connects to servers until the run ends.
func (b *bench) connect(name string, started ...*redistest.Server) *servers {
	s := &servers{name: name}
	for _, server := range started {
		primary := redis.NewClient(&redis.Options{Addr: server.Addr(), ReadTimeout: time.Minute})
		b.tb.Cleanup(func() { _ = primary.Close() }) // all requests have ended
		s.addrs = append(s.addrs, server.Addr())
		s.primaries = append(s.primaries, primary)
	}

	s.rdb = redis.NewUniversalClient(&redis.UniversalOptions{Addrs: s.addrs, ReadTimeout: time.Minute})
	b.tb.Cleanup(func() { _ = s.rdb.Close() }) // likewise
	return s
}

// oneAndThree returns the one server and the cluster, which it starts at the first call.
func (b *bench) oneAndThree() ([]*servers, error) {
	var err error
	if b.three == nil {
		err = b.tb.Try(func() { b.three = b.connect("3 primaries", redistest.StartCluster(b.tb, 3, 0)...) })
	}

	return []*servers{b.one, b.three}, err
}

// do runs a command on each primary.
func (s *servers) do(ctx context.Context, args ...any) error {
	return each(len(s.primaries), func(i int) error { return s.primaries[i].Do(ctx, args...).Err() })
}

// notify turns keyspace notifications on or off.
func (s *servers) notify(ctx context.Context, isOn bool) error {
	return s.do(ctx, "CONFIG", "SET", "notify-keyspace-events", map[bool]string{true: "KA"}[isOn])
}

// readInfo returns for each primary the sum of some numbers in a section of INFO.
func (s *servers) readInfo(ctx context.Context, section string, names ...string) ([]float64, error) {
	sums := make([]float64, len(s.primaries))
	for i, primary := range s.primaries {
		info := primary.InfoMap(ctx, section)
		for _, name := range names {
			n, err := strconv.ParseFloat(info.Item(section, name), 64)
			if err != nil {
				return nil, errors.Join(info.Err(), err)
			}

			sums[i] += n
		}
	}

	return sums, nil
}

// cpu returns the CPU time of all primaries together.
func (s *servers) cpu(ctx context.Context) (sum time.Duration, err error) {
	seconds, err := s.readInfo(ctx, "CPU", "used_cpu_sys", "used_cpu_user")
	for _, n := range seconds {
		sum += time.Duration(n * float64(time.Second))
	}

	return sum, err
}

// A target is a database with the connections that fill and check it.
type target struct {
	*database.Database
	pool *sql.DB
}

// startDatabases starts the databases of -db, which run until the run ends.
func (b *bench) startDatabases(ctx context.Context, variants []database.Variant) error {
	for _, variant := range variants {
		db, err := database.Start(ctx, variant, b.tb.Dir)
		if err != nil {
			return err
		}

		b.tb.Cleanup(func() { _ = db.Close() }) // its data is of no use any more
		pool, err := database.Open(db.URL)
		if err != nil {
			return err
		}

		b.tb.Cleanup(func() { _ = pool.Close() }) // likewise
		b.databases = append(b.databases, target{db, pool})
	}

	return nil
}

// preferred returns the database of a kind, or else the first.
func (b *bench) preferred(kind sqlfence.Dialect) target {
	return b.databases[max(0, slices.IndexFunc(b.databases, func(db target) bool { return db.Kind == kind }))]
}

// remote returns the databases that a proxy can be in front of. If there are none, it returns SQLite.
func (b *bench) remote() []target {
	remote := slices.DeleteFunc(slices.Clone(b.databases), func(db target) bool { return db.Server == nil })
	if len(remote) == 0 {
		return b.databases
	}

	return remote
}

// exec runs statements, up to the first that fails.
func (db target) exec(ctx context.Context, statements ...string) error {
	return each(len(statements), func(i int) error {
		_, err := db.pool.ExecContext(ctx, statements[i])
		return err
	})
}

// dropTables drops all tables, so that the database has seen no worker and has nothing to tidy up.
func (db target) dropTables(ctx context.Context) error {
	names := []string{table, "visits", "articles", "log", "scores", "lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"}
	return each(len(names), func(i int) error { return db.exec(ctx, "DROP TABLE IF EXISTS "+names[i]) })
}

// settle makes a database finish its deferred work, so that this does not burden the next measurement.
func (db target) settle(ctx context.Context) error {
	return db.exec(ctx, map[sqlfence.Dialect]string{sqlfence.SQLite: "VACUUM", sqlfence.Postgres: "CHECKPOINT", sqlfence.MariaDB: "FLUSH TABLES"}[db.Kind])
}
