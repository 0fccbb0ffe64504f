// Deprecated: use github.com/lockkeeper/lockkeeper/adapters/gocronlock.
module github.com/lockkeeper/lockkeeper/gocronlock

go 1.25.0

require github.com/lockkeeper/lockkeeper v0.0.0-20270104164650-33a71540408e // the last release

require (
	github.com/go-co-op/gocron/v2 v2.16.1 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/jonboulle/clockwork v0.5.0 // indirect
	github.com/robfig/cron/v3 v3.0.1 // indirect
)

replace github.com/lockkeeper/lockkeeper => ../
