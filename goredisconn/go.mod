// Deprecated: use github.com/lockkeeper/lockkeeper/adapters/goredisconn.
module github.com/lockkeeper/lockkeeper/goredisconn

go 1.25.0

require github.com/lockkeeper/lockkeeper v0.0.0-20270104164650-33a71540408e // the last release

require github.com/redis/go-redis/v9 v9.20.0

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	go.uber.org/atomic v1.11.0 // indirect
)

replace github.com/lockkeeper/lockkeeper => ../
