package lockkeeper_test

import (
	"errors"
	"testing"

	"github.com/lockkeeper/lockkeeper"
)

func TestNilConn(t *testing.T) {
	if _, err := lockkeeper.New(nil, lockkeeper.Config{}); !errors.Is(err, lockkeeper.ErrInvalid) {
		t.Errorf("got %v", err)
	}
}
