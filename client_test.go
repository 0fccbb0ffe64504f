package lockkeeper_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestNewRejectsNilConn(t *testing.T) {
	_, err := lockkeeper.New(nil, lockkeeper.Config{})
	assert.ErrorIs(t, err, lockkeeper.ErrInvalid)
}
