// Package rueidisconn forwards to adapters/rueidisconn for backward compatibility.
//
// Deprecated: import github.com/lockkeeper/lockkeeper/adapters/rueidisconn.
package rueidisconn

import (
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
)

// Conn is an alias for [rueidisconn.Conn].
type Conn = rueidisconn.Conn

// New calls [rueidisconn.New].
func New(client rueidis.Client) *Conn { return rueidisconn.New(client) }
