// Package goredisconn forwards to adapters/goredisconn for backward compatibility.
//
// Deprecated: import github.com/lockkeeper/lockkeeper/adapters/goredisconn.
package goredisconn

import (
	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
)

// Conn is an alias for [goredisconn.Conn].
type Conn = goredisconn.Conn

// New calls [goredisconn.New].
func New(rdb redis.UniversalClient) *Conn { return goredisconn.New(rdb) }
