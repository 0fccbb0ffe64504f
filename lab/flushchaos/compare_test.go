package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

func TestEveryDatabaseHasExpressions(t *testing.T) {
	for name, variant := range database.Variants {
		_, hasExpressions := expressions[variant.Kind]
		assert.True(t, hasExpressions, name)
	}
}
