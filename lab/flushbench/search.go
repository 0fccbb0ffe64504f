package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A look is one attempt of a worker to find the keys of its mappings. A worker that searches does it with a walk: SCAN from
// the cursor 0 through all keys. A worker that follows learns the names from the notifications of Redis instead.

// measureSearch measures what it costs to find a few counters among many other keys.
func (b *bench) measureSearch(ctx context.Context) error {
	few := buffer{Layout: counterKeys, Entries: 100, Articles: 100, Others: 5 * b.rows}
	b.section("One look for 100 counters", "A running worker gets the counters all at once, 2 ms away. The figures cover the time until they are written.")
	b.head("lrrr", "work", "other keys", "measured", "Redis's CPU, s")
	for _, follows := range []bool{false, true} {
		few.Follows = follows
		c, err := b.measure(ctx, b.oneLookTrial(ctx, few))
		if err != nil {
			return err
		}

		how := map[bool]string{false: "searched", true: "with `follow`"}[follows]
		b.row("round trips, "+how, rig.Thousands(few.Others), fmt.Sprint(c.trips.redis), rig.FormatNumber(c.redis.Seconds(), 3))
	}

	few.Follows = false
	few.Mappings = 20
	few.Others /= 10
	walks, c, err := b.countWalks(ctx, b.oneLookTrial(ctx, few))
	if err != nil {
		return err
	}

	b.row("walks through the keys for 20 mappings", rig.Thousands(few.Others), fmt.Sprint(walks), rig.FormatNumber(c.redis.Seconds(), 3))
	return nil
}

// oneLookTrial returns the trial for one look. The worker is suspended while Redis fills, so that its next look sees
// all keys. It is resumed when the measurement begins.
func (b *bench) oneLookTrial(ctx context.Context, u buffer) trial {
	return trial{buffer: u, db: b.preferred(sqlfence.Postgres), path: away, start: running, ready: func(child *rig.Child, n *network) error {
		child.Stop()
		if !u.Follows { // for a worker that follows, the trial's setup has added the other keys already
			if err := u.addOthers(ctx, b.one); err != nil {
				return err
			}
		}

		n.takeTrips() // resets the count
		return u.fill(ctx, b.one)
	}}
}

// countWalks counts how often a SCAN starts at the cursor 0 during a trial. MONITOR also shows those inside scripts.
func (b *bench) countWalks(ctx context.Context, t trial) (walks int, c cell, err error) {
	conn, err := net.Dial("tcp", b.one.addrs[0])
	if err != nil {
		return 0, c, err
	}

	defer func() { _ = conn.Close() }() // it was only for reading

	lines := bufio.NewReader(conn)
	fill := t.ready
	t.ready = func(child *rig.Child, n *network) error {
		if err := fill(child, n); err != nil {
			return err
		}

		if _, err := conn.Write([]byte("MONITOR\r\n")); err != nil {
			return err
		}

		_, err := lines.ReadString('\n')
		return err
	}
	t.done = func(cell) error {
		const end = "the-end-of-the-look"
		err := errors.Join(b.one.do(ctx, "ECHO", end), conn.SetReadDeadline(time.Now().Add(patience)))
		for line := ""; err == nil && !strings.Contains(line, end); {
			line, err = lines.ReadString('\n')
			if strings.Contains(strings.ToLower(line), `] "scan" "0"`) {
				walks++
			}
		}

		return err
	}
	c, err = b.measure(ctx, t)
	return walks, c, err
}

// addOthers writes the keys that belong to no mapping.
func (u buffer) addOthers(ctx context.Context, on *servers) error {
	return on.do(ctx, "DEBUG", "POPULATE", u.Others, "other")
}
