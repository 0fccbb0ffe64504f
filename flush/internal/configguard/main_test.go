package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

func TestMain(m *testing.M) { flushtest.Main(m) }
