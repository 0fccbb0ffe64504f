package flush

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Existing jobs and workers of earlier releases depend on these values. Changing one needs a migration.
func TestStoredNamesAreStable(t *testing.T) {
	const base = "lockkeeper:flush:{views}:"
	keys := KeysOf("", "views").forLedger()
	mapping := Mapping{
		Keys: "post:{id}", Table: "post", Take: true,
		Key: []Column{{Name: "id", Type: Int64}}, Columns: []Column{{Name: "views", Type: Int64}},
	}

	for want, got := range map[string]string{
		base + "dirty":        keys.Dirty,
		base + "versions":     keys.Versions,
		base + "clock":        keys.Clock,
		base + "changed":      keys.Changed,
		base + "deleted":      keys.Deleted,
		base + "epoch":        keys.Epoch,
		base + "parked":       keys.Parked,
		base + "waiting":      keys.Waiting,
		base + "cursors":      keys.Cursors,
		base + "control":      keys.Control,
		base + "members":      keys.Members,
		base + "parcels":      keys.StagingLog,
		base + "requests":     keys.Requests,
		base + "listed":       keys.Listed,
		base + "held:post":    keys.Held("post"),
		base + "digests:post": keys.Digests("post"),

		"{lockkeeper:flush}:lk-registry": keys.Registry,
		"{app}:flush:lk-registry":        KeysOf("{app}:", "views").registry,

		"fbec859313a8": hashMappings(mapping),
	} {
		assert.Equal(t, got, want)
	}
}
