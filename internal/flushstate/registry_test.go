package flushstate

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPrefixOfRegistryInvertsRegistryKey(t *testing.T) {
	for _, want := range []string{"", "lockkeeper:", "{shop}:", "shop:{a}:"} {
		got, ok := PrefixOfRegistry(RegistryKey(want))
		assert.True(t, ok, want)
		assert.Equal(t, got, want)
	}

	for _, key := range []string{"views:7", "flush:lk-registry", "flush}:lk-registry"} {
		_, ok := PrefixOfRegistry(key)
		assert.False(t, ok, key)
	}
}
