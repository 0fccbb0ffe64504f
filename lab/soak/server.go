package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A server is the redis-server of a round. It writes everything to its file before it answers, so
// that it keeps its memory over a restart. It does not wait for the disk: only the process dies
// here, not the machine, and a busy disk would delay all clients for seconds. (With "everysec" it
// may answer before it writes.) Only do may be called by several goroutines at a time.
type server struct {
	*rig.Redis
	clock *wallClock      // nil if it can't be stepped
	admin *redistest.Conn // of the nemesis
}

// Users of the server. The workers have their own, which can lose its rights while the nemesis
// keeps its.
const (
	workerUser = "worker"
	adminUser  = "admin"
	password   = "soak"
)

// allRights are the rules of a user with all rights.
var allRights = []string{"on", ">" + password, "~*", "&*", "+@all"}

// noSnapshot is the file name for snapshots.
const noSnapshot = "no-snapshot.rdb"

// startServer starts a server, with its data and its log in a folder.
func startServer(ctx context.Context, dir string) (*server, error) {
	clock, err := newWallClock(ctx, dir)
	if err != nil {
		return nil, err
	}

	// A folder has this name, so that no snapshot can be written, see failDisk.
	if err := os.Mkdir(filepath.Join(dir, noSnapshot), 0o700); err != nil {
		return nil, err
	}

	args := []string{"--appendonly", "yes", "--appendfsync", "no", "--auto-aof-rewrite-percentage", "0",
		"--dbfilename", noSnapshot, "--busy-reply-threshold", "50"}
	for _, user := range []string{workerUser, adminUser} {
		args = append(append(args, "--user", user), allRights...)
	}

	redis, err := rig.StartRedis(rig.Redis{Dir: dir, Args: args, Env: clock.env()})
	if err != nil {
		return nil, err
	}

	s := &server{Redis: redis, clock: clock, admin: adminConn(redis.Addr())}
	if err := s.checkClock(ctx); err != nil {
		s.close()
		return nil, err
	}

	return s, nil
}

func adminConn(addr string) *redistest.Conn {
	conn := redistest.NewConn(addr)
	conn.User, conn.Password = adminUser, password
	return conn
}

// checkClock checks that the server uses the clock that it was given.
func (s *server) checkClock(ctx context.Context) error {
	if !s.clock.step(time.Hour) {
		return nil
	}

	reply, err := s.do(ctx, "TIME")
	s.clock.step(-time.Hour)
	if err != nil {
		return err
	}

	if ahead := int64(digits(reply.([]any)[0])) - time.Now().Unix(); ahead < 3000 {
		return errors.New("redis-server does not go by the clock that it is given: is it linked statically?")
	}

	return nil
}

// do runs one command.
func (s *server) do(ctx context.Context, args ...string) (any, error) {
	return s.admin.Do(ctx, args...)
}

// close ends the server for good.
func (s *server) close() {
	s.Kill()
	s.admin.Close()
}

// dataDir is the folder for the data, in the server's folder.
const dataDir = "appendonlydir"

// writeFiles returns the files with the writes of a server in order, given its folder.
func writeFiles(dir string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(dir, dataDir, "*.incr.aof"))
	if err != nil || len(files) == 0 {
		return nil, errors.Join(errors.New("the server has no file of its writes"), err)
	}

	slices.SortFunc(files, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return files, nil
}

// lastWrites returns the file with the last writes of a server.
func lastWrites(dir string) (string, error) {
	files, err := writeFiles(dir)
	if err != nil {
		return "", err
	}

	return files[len(files)-1], nil
}

// Suffixes of keys that outlive all holders.
const (
	fenceSuffix  = ":lk-fence"
	serverSuffix = ":lk-server" // of a Config.FailoverPause; it has no TTL
)

// keys returns all keys of the server.
func (s *server) keys(ctx context.Context) ([]string, error) { return keysOf(ctx, s.admin) }

// routes returns the first addresses of clients, and the route to the server.
func (s *server) routes() (first []string, all []route) {
	return []string{s.Addr()}, []route{{s.Addr(), s.Addr()}}
}

// keysOf returns the keys of a server, without those of the load generators.
func keysOf(ctx context.Context, conn *redistest.Conn) ([]string, error) {
	reply, err := conn.Do(ctx, "KEYS", "*")
	if err != nil {
		return nil, err
	}

	var keys []string
	for _, key := range reply.([]any) {
		if !strings.Contains(key.(string), generatorPrefix) {
			keys = append(keys, key.(string))
		}
	}

	return keys, nil
}
