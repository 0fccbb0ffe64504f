package rueidisconn

import (
	"reflect"
	"testing"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestQuietSubscriptionLeavesSmallPoolToApplication(t *testing.T) {
	t.Parallel()
	addrs := []string{redistest.Start(t).Addr()}
	type wrapper struct{ rueidis.Client }
	roomy := connect(t, rueidis.ClientOption{InitAddress: addrs})
	small := connect(t, rueidis.ClientOption{InitAddress: addrs, BlockingPoolSize: 1})

	err := New(small).Listen(script.WithQuiet(t.Context()), "news", nil, nil)

	assert.ErrorContains(t, err, "no connection to spare")
	assert.Equal(t, blockingPoolSize(reflect.ValueOf(roomy)), rueidis.DefaultPoolSize)
	assert.Equal(t, blockingPoolSize(reflect.ValueOf(wrapper{small})), 1)
}
