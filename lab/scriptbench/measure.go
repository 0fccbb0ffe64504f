package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A meter measures requests by the CPU time of the server's main thread, which reads the request, runs
// it and writes the reply. The server has no other clients meanwhile. Unlike elapsed time, CPU time
// hardly depends on the load of the machine.
type meter struct {
	rdb     *redis.Client
	conn    *goredisconn.Conn
	dialect script.ShebangSupport
	process string // the server's process ID
	version string // of the server
}

var aboutServer = regexp.MustCompile(`(?s)redis_version:(\S+).*process_id:(\d+)`)

func newMeter(ctx context.Context, rdb *redis.Client) (*meter, error) {
	info, err := rdb.Info(ctx, "server").Result()
	if err != nil {
		return nil, err
	}

	found := aboutServer.FindStringSubmatch(info)
	if found == nil {
		return nil, errors.New("INFO of redis-server has no version or process ID")
	}

	return &meter{rdb: rdb, conn: goredisconn.New(rdb), process: found[2], version: found[1]}, nil
}

// A result has the costs of all runs of a case.
type result struct{ script, plain []time.Duration }

// measure runs a case once, and adds its costs.
func (r *result) measure(ctx context.Context, m *meter, s *script.Script, c *benchCase) error {
	if c.pipeline != nil {
		wait, err := m.longestWait(ctx, s, c)
		r.script = append(r.script, wait)
		return err
	}

	cost, err := m.cost(ctx, c, func() error {
		reply, err := s.Run(ctx, m.conn, &m.dialect, c.keys, c.args)
		if err == nil && !strings.HasPrefix(fmt.Sprint(reply), c.wantPrefix) {
			err = fmt.Errorf("the reply is %.100s, but should begin with %s", fmt.Sprint(reply), c.wantPrefix)
		}

		return err
	})
	r.script = append(r.script, cost)
	if err != nil || c.plain == nil {
		return err
	}

	cost, err = m.cost(ctx, c, func() error { return m.send(ctx, c.plain) })
	r.plain = append(r.plain, cost)
	return err
}

// deleteAll deletes all keys but one. Unlike FLUSHALL, it does not return memory to the system. To get that
// memory again would cost more than most scripts.
const deleteAll = "for _, key in ipairs(redis.call('KEYS', '*')) do if key ~= ARGV[1] then redis.call('DEL', key) end end return 1"

// cost returns the cost of a request when the server has only the data of the case. It sends the request
// twice and measures the second one: at the first, the server compiles the script and gets memory.
func (m *meter) cost(ctx context.Context, c *benchCase, request func() error) (cost time.Duration, err error) {
	if c.huge && m.rdb.Exists(ctx, hugeHash).Val() == 0 {
		if err := m.send(ctx, [][]string{{"EVAL", createHugeHash, "1", hugeHash}}); err != nil {
			return 0, err
		}
	}

	for range 2 {
		if err := m.send(ctx, append([][]string{{"EVAL", deleteAll, "0", hugeHash}}, c.fill...)); err != nil {
			return 0, err
		}

		before, err := m.used()
		if err != nil {
			return 0, err
		}

		if err := request(); err != nil {
			return 0, err
		}

		after, err := m.used()
		if err != nil {
			return 0, err
		}

		cost = after - before
	}

	return cost, nil
}

// used returns the CPU time of the server's main thread. See Documentation/scheduler/sched-stats.rst of
// Linux. It waits a moment first, because the server frees memory after a reply.
func (m *meter) used() (time.Duration, error) {
	time.Sleep(time.Millisecond)
	text, err := os.ReadFile("/proc/" + m.process + "/schedstat")
	if err != nil {
		return 0, err
	}

	nanoseconds, _, _ := strings.Cut(string(text), " ")
	n, err := strconv.ParseInt(nanoseconds, 10, 64)
	return time.Duration(n), err
}

// send sends commands in one pipeline.
func (m *meter) send(ctx context.Context, commands [][]string) error {
	_, err := m.rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
		for _, command := range commands {
			args := make([]any, len(command))
			for i := range command {
				args[i] = command[i]
			}

			p.Do(ctx, args...)
		}

		return nil
	})
	return err
}

// row returns the case's line of the table.
func (r *result) row(c *benchCase) string {
	ms := func(d time.Duration) string { return strconv.FormatFloat(d.Seconds()*1000, 'f', 2, 64) }
	median, worst := rig.Percentile(r.script, 50), slices.Max(r.script)
	command, plain, ratio := "–", "–", "–"
	if c.plain != nil {
		command = c.plain[0][0]
		if len(c.plain) > 1 {
			command += ", " + rig.Thousands(len(c.plain)) + " times"
		}

		alone := rig.Percentile(r.plain, 50)
		plain, ratio = ms(alone), strconv.FormatFloat(float64(median)/float64(alone), 'f', 1, 64)
	}

	return rig.TableRow(c.script, c.what, ms(median), ms(worst), command, plain, ratio)
}
