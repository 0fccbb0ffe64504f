package flush

import (
	"cmp"
	"context"
	"database/sql"
	"errors"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Open returns an engine that flushes from the lock client's Redis to db. It validates cfg, and then creates any
// missing tables as [SQL.Migrate] does, so the database must be reachable. ctx limits only this setup. Start the
// engine by passing the same lock client to [Engine.Run]. The caller is responsible for closing locks and db.
//
// If cfg.Prefix is empty, Open uses the lock client's prefix, whereas [New] uses [lockkeeper.DefaultPrefix]. A job
// that has already run must keep its prefix, so set it explicitly if it differs from the lock client's.
//
// To configure the sink, or to run migrations separately, use [NewSQL] and [New] instead.
func Open(ctx context.Context, locks *lockkeeper.Client, db *sql.DB, d sqlfence.Dialect, cfg Config) (*Engine, error) {
	if locks == nil {
		return nil, errors.New("flush: nil lock client")
	}
	cfg.Prefix = cmp.Or(cfg.Prefix, locks.Prefix(), lockkeeper.NoPrefix)

	sink, err := NewSQL(db, d, cfg.Mappings)
	if err != nil {
		return nil, err
	}
	engine, err := New(locks.Conn(), sink, cfg)
	if err != nil {
		return nil, err
	}
	engine.locks.Store(locks)
	if err := sink.Migrate(ctx); err != nil {
		return nil, err
	}
	return engine, nil
}
