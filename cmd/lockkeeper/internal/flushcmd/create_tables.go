package flushcmd

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
)

// createTables creates the job's missing tables. It warns if that adds them to a publication, but only this once,
// because change-capture tools consume a publication without needing its tables.
func createTables(ctx context.Context, a *cli.App, j *flushfile.Definition, s *flushfile.Sink) error {
	before := j.Target.ReadPublications(ctx, s.DB)
	if err := s.Migrate(ctx); err != nil {
		return fmt.Errorf("%s: %w", j.Target, err)
	}

	if before.Names != "" && j.Target.ReadPublications(ctx, s.DB).Tables > before.Tables {
		a.Log.Warn("a publication includes the new tables, and a subscriber that lacks them stops replicating; "+
			"create them there, then run ALTER SUBSCRIPTION ... REFRESH PUBLICATION",
			"publications", before.Names, "sql", j.Command("migrate --print"))
	}

	return nil
}
