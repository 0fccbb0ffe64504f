package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestStoredFingerprintsAreStable(t *testing.T) {
	s := mustParseCrontab(t, "# @daily TOKEN=secret report\n@daily\tTOKEN=secret  report\n", Crontab{})

	assert.SliceEqual(t, s.Fingerprints, []Fingerprint{{Prefix: "@daily", Length: 26, Hash: "a1b8bc78", Count: 2}})
}
