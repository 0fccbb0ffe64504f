package ledger

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

var (
	digestScript  = loadScript("digest")
	writtenScript = loadScript("written")
)

// While a key has no mark, its digest describes the value that was last written or parked. A scan that
// changes a digest marks the key, and a worker stores the digest of what it wrote before it removes a mark.

// A Digest summarizes the value of a key.
type Digest struct {
	Key     string
	Sum     string // a hash of the value, or one of the constants below
	Version string // for RecordWritten: the version of the mark that was read
}

// The sums of keys that do not exist.
const (
	SumForget = ""     // from a scan: the key needs no digest
	SumGone   = "gone" // the rows are deleted, or have to be
	SumKept   = "kept" // from a worker: the rows stay, with whatever value they have
)

// IsGone reports whether a stored digest says that a scan has already asked to delete the key's rows.
func IsGone(stored string) bool { return strings.TrimPrefix(stored, "?") == SumGone }

// HasDigests reports whether the keys of a table were ever scanned.
func (c Control) HasDigests(table string) bool { return c.fields[fieldDigests+table] != "" }

// AnnounceDigests tells workers to maintain a table's digests, even if their own mapping doesn't scan.
func (l *Ledger) AnnounceDigests(ctx context.Context, table string) error {
	return l.setControl(ctx, fieldDigests+table, "1")
}

// RecordScanned compares what a scan has seen with the stored digests, and marks the keys that differ.
func (l *Ledger) RecordScanned(ctx context.Context, table string, seen []Digest) (marked int, err error) {
	const argsPerKey = 2
	args := make([]string, 0, argsPerKey*len(seen))
	for _, d := range seen {
		args = append(args, d.Key, d.Sum)
	}
	keys := l.digestKeys(table)
	for chunk := range slices.Chunk(args, argsPerKey*source.MaxKeys) {
		reply, err := l.redis.Eval(ctx, digestScript, keys, chunk...)
		if err != nil {
			return marked, err
		}
		marked += parseCount(reply)
	}
	return marked, nil
}

// RecordWritten stores the digests of committed values. It does nothing if Redis has a different epoch. A load passes
// epoch 0, which is always accepted.
func (l *Ledger) RecordWritten(ctx context.Context, epoch int64, table string, written []Digest) error {
	for chunk := range slices.Chunk(written, source.MaxBulkKeys) {
		args := make([]string, 0, 1+3*len(chunk))
		args = append(args, strconv.FormatInt(epoch, 10))
		for _, d := range chunk {
			args = append(args, d.Key, d.Version, d.Sum)
		}
		if _, err := l.redis.Eval(ctx, writtenScript, append(l.digestKeys(table), l.keys.Epoch), args...); err != nil {
			return err
		}
	}
	return nil
}

func (l *Ledger) digestKeys(table string) []string {
	return []string{l.keys.Dirty, l.keys.Versions, l.keys.Clock, l.keys.Digests(table)}
}

// EachDigest calls f with all keys of a table that have a digest, in chunks, until f returns an error. It may
// pass a key twice.
func (l *Ledger) EachDigest(ctx context.Context, table string, f func(keys, stored []string) error) error {
	return l.scanHash(ctx, l.keys.Digests(table), f)
}

// ReadDigests returns the stored digest of each key of a table, or "" if it has none.
func (l *Ledger) ReadDigests(ctx context.Context, table string, keys []string) ([]string, error) {
	return l.getTexts(ctx, l.keys.Digests(table), keys)
}
