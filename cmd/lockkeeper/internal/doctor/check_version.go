package doctor

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

func checkVersion(f *Facts) []Finding {
	if findings := slices.Concat(f.redisVersion(), f.streamSupport()); len(findings) > 0 || f.Info.major() == 0 {
		return findings
	}

	return pass("%s", f.Info.product())
}

func (f *Facts) redisVersion() []Finding {
	name, _ := f.Info.kind()
	switch major := f.Info.major(); {
	case major == 0: // the server hides its version
	case major < 6:
		return []Finding{{
			Level: Serious,
			What:  f.Info.product() + " is too old",
			Why:   "Lockkeeper's scripts require version 6.0 or newer",
			Fix:   "upgrade the server",
		}}
	case name != "Redis" && name != "Valkey":
		return []Finding{{
			Level: Warning,
			Code:  codeUntestedServer,
			What:  f.Info.product() + " implements the Redis protocol, but has not been tested with Lockkeeper",
			Why:   "its scripting, ACLs and key expiration may differ in ways that affect locks",
			Fix:   "use Redis or Valkey",
		}}
	}

	return nil
}

func (f *Facts) streamSupport() []Finding {
	if f.UnsupportedStreams.N == 0 {
		return nil
	}

	return []Finding{{
		Level: Serious,
		What:  "Redis is too old to consume streams with take: " + f.UnsupportedStreams.String(),
		Why:   "workers pause these mappings, and their entries stay in Redis",
		Fix:   "upgrade to Redis 6.2 or newer",
	}}
}

// findUnsupportedStreams returns the key patterns of the mappings that consume streams, if Redis rejects the exclusive
// ranges that they need. It tries one, because proxies and managed services can hide or misreport their version.
// Any other error, such as a missing permission, says nothing about the version.
func findUnsupportedStreams(ctx context.Context, conn lockkeeper.Conn, prefix string, mappings []flush.Mapping) Sample {
	var streams Sample
	for _, m := range mappings {
		if m.Take && m.Source == flush.Streams {
			streams.add(m.Keys)
		}
	}

	if streams.N == 0 {
		return Sample{}
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	// Redis parses the range even though the key doesn't exist.
	_, err := conn.Eval(ctx, "return redis.call('XRANGE', KEYS[1], '(0-0', '+')", []string{prefix + trialName()}, nil)
	if !strings.Contains(script.ErrorText(err), "Invalid stream ID") {
		return Sample{}
	}

	return streams
}

// An execer runs SQL statements, like *sql.DB.
type execer interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
}

// findUnlockableTables returns the MySQL tables of insert mappings whose rows the user may read, but not share-lock.
// Before 8.0.22, the SELECT privilege isn't enough for that.
func findUnlockableTables(ctx context.Context, db execer, mappings []flush.Mapping) (tables Sample) {
	descriptions, _ := flush.Describe(mappings) // the config file has already been validated
	for i, description := range descriptions {
		m := &mappings[i]
		if description.Write != flush.Insert || len(m.Key) == 0 {
			continue
		}

		quoted := "`" + strings.NewReplacer("`", "``", ".", "`.`").Replace(m.Table) + "`"
		_, err := db.ExecContext(ctx, "SELECT 1 FROM "+quoted+" LIMIT 0 FOR SHARE")
		if err != nil && strings.Contains(err.Error(), "SELECT with locking clause") {
			tables.add(m.Table)
		}
	}

	return tables
}
