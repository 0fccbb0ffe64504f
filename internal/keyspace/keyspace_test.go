package keyspace_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTypeRecognizesOnlyAuxiliaryKeys(t *testing.T) {
	for key, want := range map[string]string{
		"{lockkeeper:orders}:lk-fence":    "string",
		"{user:7}:cart:lk-line":           "zset",
		"{lockkeeper:orders}:lk-places":   "hash",
		"{lockkeeper:0}:lk-server":        "string",
		"schedule:{nightly/report}:state": "hash",
		"schedule:{nightly/report}:runs":  "list",
		"schedule:{nightly}:members":      "hash",
		"gocron:{report}:last":            "hash",
		"gocron:{main.start.func1}:last":  "hash",
		"gocron:{a}b {c}:last":            "hash",

		// Locks and foreign keys.
		"orders":                    "",
		"gocron:{report}":           "",
		"schedule:{nightly/report}": "",
		"flush:{players}":           "",
		"my:flush:{players}:dirty":  "",
	} {
		t.Run(key, func(t *testing.T) { assert.Equal(t, keyspace.Type(key), want) })
	}
}

func TestTypeRecognizesEveryKeyOfFlushJob(t *testing.T) {
	keys := flush.KeysOf(lockkeeper.NoPrefix, "players")
	names := []string{keys.Held("player"), keys.Digests("player")}
	fields := reflect.ValueOf(keys)
	for _, field := range reflect.VisibleFields(fields.Type()) {
		if field.IsExported() {
			names = append(names, fields.FieldByIndex(field.Index).String())
		}
	}

	for _, name := range names {
		assert.True(t, strings.HasPrefix(name, "flush:{players}:"), "the key must have the job's prefix", name)
		assert.NotEqual(t, keyspace.Type(name), "", name)
	}
}
