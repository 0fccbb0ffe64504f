package configguard

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Otherwise, a job that an earlier release recorded would seem to run with other mappings.
func TestFingerprintIgnoresCount(t *testing.T) {
	counted := record{{Mapping: "post", Keys: "likes:{id}", Type: "set", IsCount: true}}

	assert.Equal(t, counted.fingerprint(), `[{"keys":"likes:{id}","type":"set"}]`)
}
