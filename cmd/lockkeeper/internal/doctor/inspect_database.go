package doctor

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
)

// inspectDatabase collects the facts about the flush job's database.
func (in *inspector) inspectDatabase(ctx context.Context) *Database {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	j := in.workload.flushJob
	d := &Database{
		Name:          j.Target.String(),
		Network:       j.Target.NetworkFileSystem(),
		Migrate:       j.Command("migrate"),
		TablesCommand: j.TablesCommand(),
		Load:          j.Command("load --dry-run"),
	}
	if j.OnlyTakes() {
		d.AcceptEmpty = j.Command("resume --accept-empty")
	}

	sink, err := j.Open(ctx, flushfile.ToCheck)
	if err != nil {
		d.OpenErr = err
		return d
	}
	defer sink.Close()

	d.Version = j.Target.Version(ctx, sink.DB)
	d.User = j.Target.User()
	d.Settings = j.Target.ReadSettings(ctx, sink.DB)
	d.FenceErr = sink.SQL.Check(ctx)
	if d.FenceErr == nil {
		d.TablesErr = sink.CheckMappings(ctx)
	}

	if engine, err := in.newEngine(sink); err == nil {
		inspectHalts(ctx, engine, j, d)
	}

	if strings.HasPrefix(d.Version, "MySQL") {
		d.UnlockableTables = findUnlockableTables(ctx, sink.DB, j.Mappings)
	}

	return d
}

// inspectHalts records what would keep a worker from writing to the database. It ignores errors, because
// checkPermissions and checkTables report their causes.
func inspectHalts(ctx context.Context, engine *flush.Engine, j *flushfile.Definition, d *Database) {
	if err := engine.PreviewDatabase(ctx, nil); errors.Is(err, flush.ErrOtherDatabase) {
		d.Refusal = err
	}

	if d.FenceErr != nil {
		return
	}

	d.DataLost, _ = engine.IsEmptied(ctx, nil)
	if status, err := engine.Status(ctx); err == nil && !status.Restored.IsZero() {
		d.AcceptRestored = j.Command("resume --accept-restored")
	}
}
