package endtoend

// This file is the program under test. Keep it to what a user could write: no internal packages, and no settings
// other than the required ones.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	_ "github.com/go-sql-driver/mysql"
	redigo "github.com/gomodule/redigo/redis"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	_ "github.com/mattn/go-sqlite3"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/valkey-io/valkey-go"
	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/adapters/valkeyconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/schedule"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// zone is the time zone of the service, the database servers and the stored times.
const zone = "Asia/Shanghai"

// mappings returns a counter, a queue, two mirrors and an SQL mapping.
func mappings() []flush.Mapping {
	id := flush.Column{Name: "id", Type: flush.Int64}
	return []flush.Mapping{
		{
			Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true,
			Table: "articles", Write: flush.Update,
			Key:     []flush.Column{id},
			Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
		},
		{
			Keys: "comments", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
			Table: "comments",
			Columns: []flush.Column{
				{Name: "article_id", Type: flush.Int64},
				{Name: "body", Type: flush.Text},
				{Name: "posted_at", Type: flush.Timestamp, StoredIn: zone},
			},
		},
		{
			Keys: "user:{id}", Follow: true, Missing: flush.Delete,
			Table:   "users",
			Key:     []flush.Column{id},
			Columns: []flush.Column{{Name: "name", Type: flush.Text}},
		},
		{
			Keys: "slots", Source: flush.Sets, Missing: flush.Delete,
			Table: "slots",
			Key:   []flush.Column{{Name: "starts_at", Field: "member", Type: flush.Timestamp, StoredIn: zone}},
		},
		{
			Name: "likes", Keys: "likes", Each: &flush.Each{Name: "{id}:{visitor}"}, Take: true,
			Values: []flush.Column{id, {Name: "visitor", Type: flush.Bytes}, {Name: "n", Field: "value", Type: flush.Int64}},
			NoRow:  flush.NoRowDrop,
			SQL:    []string{"UPDATE photos SET likes = likes + :n, last_visitor = :visitor WHERE id = :id"},
		},
	}
}

// A service is the configuration of one process.
type service struct {
	Name        string
	RedisClient string
	RedisAddr   string
	Driver      string
	DSN         string
	Dialect     sqlfence.Dialect
}

// run flushes and runs the schedule until ctx is canceled.
func (s service) run(ctx context.Context) error {
	conn, err := s.connectToRedis()
	if err != nil {
		return err
	}

	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	if err != nil {
		return err
	}
	defer locks.Close(context.WithoutCancel(ctx))

	db, err := sql.Open(s.Driver, s.DSN)
	if err != nil {
		return err
	}
	defer db.Close()

	engine, err := flush.Open(ctx, locks, db, s.Dialect, flush.Config{Job: "blog", Mappings: mappings()})
	if err != nil {
		return err
	}

	recordTick := func(ctx context.Context, tick schedule.Tick) error {
		_, err := db.ExecContext(ctx, fmt.Sprintf("INSERT INTO ticks VALUES (%d, '%s')", tick.Scheduled.Unix(), s.Name))
		return err
	}
	scheduler, err := schedule.New(locks, schedule.Config{Name: "blog"},
		schedule.Job{Name: "tick", When: schedule.Every(time.Second), Run: recordTick})
	if err != nil {
		return err
	}

	var flushErr, scheduleErr error
	var running sync.WaitGroup
	running.Go(func() { flushErr = engine.Run(ctx, locks) })
	running.Go(func() { scheduleErr = scheduler.Run(ctx) })
	running.Wait()
	if errors.Is(flushErr, context.Canceled) && errors.Is(scheduleErr, context.Canceled) {
		return nil
	}
	return errors.Join(flushErr, scheduleErr)
}

// connectToRedis configures each client as its adapter's documentation does. The client lasts as long as the process.
func (s service) connectToRedis() (lockkeeper.Conn, error) {
	switch s.RedisClient {
	case "go-redis":
		return goredisconn.New(redis.NewClient(&redis.Options{Addr: s.RedisAddr})), nil
	case "rueidis":
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{s.RedisAddr}})
		if err != nil {
			return nil, err
		}
		return rueidisconn.New(client), nil
	case "valkey-go":
		client, err := valkey.NewClient(valkey.ClientOption{InitAddress: []string{s.RedisAddr}})
		if err != nil {
			return nil, err
		}
		return valkeyconn.New(client), nil
	case "redigo":
		dial := func(ctx context.Context) (redigo.Conn, error) { return redigo.DialContext(ctx, "tcp", s.RedisAddr) }
		return redigoconn.New(&redigo.Pool{MaxIdle: 16, MaxActive: 64, Wait: true, DialContext: dial}), nil
	}
	return nil, fmt.Errorf("unknown Redis client %q", s.RedisClient)
}
