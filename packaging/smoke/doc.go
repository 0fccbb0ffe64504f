// Package smoke tests the lockkeeper binary end to end on Linux, macOS and Windows:
//
//	go test -count=1 ./packaging/smoke
//
// It needs only Go and a Redis server binary, which is redis-server unless LOCKKEEPER_REDIS_SERVER names another.
// It builds lockkeeper with a release's dependency versions, unless LOCKKEEPER_BINARY is the absolute path of a build.
//
// The package has its own fixture, because the shared ones depend on Unix signals and a shell.
package smoke
