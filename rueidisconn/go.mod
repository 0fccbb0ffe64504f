// Deprecated: use github.com/lockkeeper/lockkeeper/adapters/rueidisconn.
module github.com/lockkeeper/lockkeeper/rueidisconn

go 1.25.0

require github.com/lockkeeper/lockkeeper v0.0.0-20270104164650-33a71540408e // the last release

require github.com/redis/rueidis v1.0.77

require golang.org/x/sys v0.47.0 // indirect

replace github.com/lockkeeper/lockkeeper => ../
