package foreign

import (
	"context"
	"errors"
	"hash/maphash"
	"iter"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// HasLiteralPrefix reports whether a pattern starts with literal text. Like a key prefix, such a pattern identifies
// which keys are locks.
func HasLiteralPrefix(pattern string) bool { return strings.IndexAny(pattern, "*?[") != 0 }

// A Search is a single-use query for foreign locks. It also counts the keys that it couldn't classify.
type Search struct {
	Pattern string // matched against full Redis keys
	AnyKey  bool   // treat every matching key as a lock, even in an unknown format

	deniedKeys, unreadHashes int
	seed                     maphash.Seed
	found                    map[uint64]bool // a scan can return a key twice
}

// Notes describes the missing permissions that may have left the results incomplete.
func (s *Search) Notes() (notes []string) {
	if s.deniedKeys > 0 {
		notes = append(notes, "this Redis user has no permission for "+text.Count(s.deniedKeys, "key that matches", "keys that match")+
			", so locks may be missing; it needs access to the library's keys, such as ~job-lock:*")
	}

	if s.unreadHashes > 0 {
		notes = append(notes, "this Redis user can't tell whether Redisson holds "+text.Count(s.unreadHashes, "hash", "hashes")+
			"; it needs +hlen and +hgetall")
	}

	return notes
}

// List yields held locks in no particular order, named by their full Redis keys. It skips Lockkeeper's own keys, and
// stops at the first error.
func (r *Reader) List(ctx context.Context, s *Search) iter.Seq2[lockkeeper.Queue, error] {
	return func(yield func(lockkeeper.Queue, error) bool) {
		s.seed, s.found = maphash.MakeSeed(), make(map[uint64]bool)
		for keys, err := range r.pages(ctx, s.Pattern) {
			var locks []lockkeeper.Queue
			if err == nil {
				locks, err = r.readLocks(ctx, s, keys)
			}

			if err != nil {
				yield(lockkeeper.Queue{}, unavailable("list", s.Pattern, err))
				return
			}

			for _, q := range locks {
				if !yield(q, nil) {
					return
				}
			}
		}
	}
}

// readLocks returns the keys that qualify as locks for the search.
func (r *Reader) readLocks(ctx context.Context, s *Search, keys []string) (locks []lockkeeper.Queue, err error) {
	descriptions, err := r.describe(ctx, keys...)
	if err != nil {
		return nil, err
	}

	for _, d := range descriptions {
		switch {
		case d.isDenied:
			s.deniedKeys++
		case d.count < 0:
			s.unreadHashes++
		}

		q, id := d.queue(), maphash.String(s.seed, d.key)
		if q.Held && !d.isOwnLock() && (s.AnyKey || Library(q.Holder) != "") && !s.found[id] {
			s.found[id] = true
			locks = append(locks, q)
		}
	}

	return locks, r.countWaiters(ctx, locks)
}

// auxiliarySuffix matches the suffix of the auxiliary keys that Lockkeeper stores for a lock, under any prefix.
var auxiliarySuffix = regexp.MustCompile(`^:lk-[a-z]+$`)

func (r *Reader) isAuxiliaryKey(key string) bool {
	name, hasPrefix := strings.CutPrefix(key, r.locks.Prefix())
	return auxiliarySuffix.MatchString(key[max(0, strings.LastIndexByte(key, ':')):]) || hasPrefix && keyspace.Type(name) != ""
}

// pages yields the matching keys in batches. A pattern without wildcards names one key, so it needs no scan.
func (r *Reader) pages(ctx context.Context, pattern string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		if !strings.ContainsAny(pattern, `*?[\`) {
			if !r.isAuxiliaryKey(pattern) {
				yield([]string{pattern}, nil)
			}

			return
		}

		scanner, ok := r.locks.Conn().(lockkeeper.Scanner)
		if !ok {
			yield(nil, errors.New("this Redis client can't list keys"))
			return
		}

		var page []string
		for key, err := range script.Scan(ctx, scanner, pattern) {
			if err != nil {
				yield(nil, err)
				return
			}

			if !r.isAuxiliaryKey(key) {
				page = append(page, key)
			}

			if len(page) == PageKeys {
				if !yield(page, nil) {
					return
				}

				page = nil
			}
		}

		yield(page, nil)
	}
}
