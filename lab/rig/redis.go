package rig

import (
	"context"
	"os/exec"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Redis is a redistest.Server that ends with this process, not with a test. Except for Do,
// only one goroutine at a time may use it.
type Redis struct {
	Dir  string   // for its data and its log
	Args []string // more arguments of redis-server
	Env  []string // more variables than this process has

	tb     *StandaloneTB
	server *redistest.Server
}

// RedisProgram returns the path of LOCKKEEPER_REDIS_SERVER, or of redis-server in PATH.
func RedisProgram() (path string, err error) {
	tb := new(StandaloneTB)
	err = tb.Try(func() { path = redistest.Program(tb) })
	return path, err
}

// RedisVersion returns the version of RedisProgram, or all that the program says if that names none.
func RedisVersion(ctx context.Context) (string, error) {
	path, err := RedisProgram()
	if err != nil {
		return "", err
	}

	out, err := exec.CommandContext(ctx, path, "--version").Output()
	for word := range strings.FieldsSeq(string(out)) {
		version, found := strings.CutPrefix(word, "v=")
		if found {
			return version, nil
		}
	}

	return strings.TrimSpace(string(out)), err
}

// StartRedis starts a server on a free port.
func StartRedis(r Redis) (*Redis, error) {
	r.tb = &StandaloneTB{Dir: r.Dir}
	err := r.tb.Try(func() {
		r.server = redistest.Start(r.tb, redistest.DataDir(r.Dir), redistest.Env(r.Env...), redistest.Args(r.Args...))
	})
	return &r, err
}

// Addr returns host and port. A restart keeps them.
func (r *Redis) Addr() string { return r.server.Addr() }

// Start restarts the server, with more arguments for this start only.
func (r *Redis) Start(more ...string) error {
	return r.tb.Try(func() { r.server.Restart(more...) })
}

// Do runs one command on a connection of its own.
func (r *Redis) Do(ctx context.Context, args ...string) (any, error) {
	c := redistest.NewConn(r.Addr())
	defer c.Close()

	return c.Do(ctx, args...)
}

// CPU returns the CPU time of the server since its last start.
func (r *Redis) CPU() time.Duration { return cpuOf(r.PID()) }

// DataDir returns the folder that has the files of the server.
func (r *Redis) DataDir() string { return r.server.Dir() }

// IsRunning reports whether the server was started, and not killed since then.
func (r *Redis) IsRunning() bool { return r.PID() != 0 }

// PID returns the process ID, or 0 after Kill.
func (r *Redis) PID() int { return r.server.PID() }

// Stop suspends the process until Resume. Both do nothing if the server does not run.
func (r *Redis) Stop() { _ = r.tb.Try(r.server.Pause) }

// Resume continues the process after Stop.
func (r *Redis) Resume() { _ = r.tb.Try(r.server.Resume) }

// Kill ends the server as a crash does.
func (r *Redis) Kill() { r.server.Kill() }
