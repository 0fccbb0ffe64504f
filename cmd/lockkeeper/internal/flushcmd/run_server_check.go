package flushcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A serverCheck verifies once that Redis is configured to retain data, and that the jobs' keys can be marked as dirty.
type serverCheck struct {
	app    *cli.App
	server *cli.Server
	jobs   []*flushfile.Definition
	allow  bool // the user accepts that the server evicts keys

	mu     sync.Mutex // guards the fields below, because every job calls check
	done   bool
	warned []string // deduplicates warnings across servers
}

func (m *serverCheck) warn(text string, args ...any) {
	if !slices.Contains(m.warned, text) {
		m.warned = append(m.warned, text)
		m.app.Log.Warn(text, append([]any{"redis", m.server.Address}, args...)...)
	}
}

const unknownPolicyWarning = "can't read the Redis eviction policy; if it evicts keys, use a separate server with maxmemory-policy noeviction"

// check returns an error if Redis may evict unflushed changes, or if keys can't be marked as dirty. If Redis is
// unresponsive, the next call retries. If it rejects INFO, the check passes with a warning.
func (m *serverCheck) check(ctx context.Context) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.done {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	texts, err := m.server.Info(ctx) // INFO works without permission to run CONFIG
	if err != nil {
		if urlErr := m.server.CheckURL(); urlErr != nil {
			return cli.Unavailable(urlErr)
		}

		if _, ok := errors.AsType[redis.Error](err); ok {
			m.done = true
			m.warn(unknownPolicyWarning, "error", err)
		}

		return nil
	}

	for _, text := range texts {
		for _, j := range m.jobs {
			if err := m.checkInfo(text, j); err != nil {
				return err
			}
		}
	}

	m.done = true
	return nil
}

// checkInfo applies the checks to one server's INFO reply.
func (m *serverCheck) checkInfo(text string, j *flushfile.Definition) error {
	info := flushstate.ParseInfo(text)
	if info["cluster_enabled"] == "1" {
		if err := j.CheckCluster(m.app.KeyPrefix()); err != nil {
			return cli.Usagef("the Redis server at %s is a Redis Cluster node: %w", m.server.Address, err)
		}
	}

	if info["aof_enabled"] == "0" {
		m.warn("Redis has no append-only file, so a crash loses unflushed changes; " +
			"lockkeeper doctor shows how to enable it safely")
	}

	switch e := flushstate.ParseEviction(text); {
	case e.Policy == "":
		m.warn(unknownPolicyWarning)
	case e.Scope == flushstate.EvictsUnknown: // only a warning, because the policy may be harmless
		m.warn("Redis may evict unflushed changes under an unrecognized policy; "+
			"use a separate server without eviction", "policy", e.Policy)
	case e.Scope == flushstate.EvictsKeysWithTTL && e.Limited:
		m.warn(flushstate.EvictionWarning, "policy", e.Policy)
	case e.Scope != flushstate.EvictsAnyKey: // the server evicts nothing
	case e.Limited && len(j.NamesWithTake("")) > 0:
		return cli.Unavailable(fmt.Errorf("the Redis server at %s may evict consumed entries before they are written (maxmemory-policy %s): "+
			"take mappings require noeviction or a volatile-* policy, so use a separate server", m.server.Address, e.Policy))
	case m.allow || !e.Limited: // without a memory limit the server evicts nothing
		m.warn("Redis may evict unflushed changes; use a separate server with maxmemory-policy noeviction", "policy", e.Policy)
	default:
		return cli.Unavailable(fmt.Errorf("the Redis server at %s may evict unflushed changes (maxmemory-policy %s): "+
			"use a separate server with maxmemory-policy noeviction, or accept the risk with --allow-eviction", m.server.Address, e.Policy))
	}

	return nil
}
