package main

import (
	"context"

	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// measurePools compares a counter in a Go service, which passes its own pool to flush.Open, with the same counter in
// the binary, which tunes its sessions.
func (b *bench) measurePools(ctx context.Context) error {
	about, err := b.describeDistance(ctx)
	if err != nil {
		return err
	}

	b.section("Counters on a plain pool", "The plain pool comes from sql.Open, with pgx's defaults or MariaDB's DSN options "+
		"`%s`, and is passed to flush.Open. %s %s", database.PlainMySQLOptions, about, aboutTheClock)
	b.headOfComparison("plain pool", "binary's settings", "database", "distance", "layout")
	for _, db := range b.remote() {
		for _, route := range []struct {
			name string
			path path
		}{{"local", loopback}, {"2 ms away", away}} {
			for _, u := range b.buffers(counterKeys, counterHash) {
				tuned := trial{buffer: u, db: db, path: route.path}
				plain := tuned
				plain.usesPlainPool = true
				all, err := b.inTurns(ctx, plain, tuned)
				if err != nil {
					return err
				}

				work := "counters on a plain pool ÷ the binary's settings, " + route.name
				b.row(b.compare(work, all[0], all[1], db.String(), route.name, string(u.Layout))...)
			}
		}
	}

	return nil
}
