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

// HasLiteralPrefix reports whether a pattern begins with a text, and so says which keys are locks, as a prefix does.
func HasLiteralPrefix(pattern string) bool { return strings.IndexAny(pattern, "*?[") != 0 }

// A Search lists the locks of other libraries once, and counts the keys that it could not judge.
type Search struct {
	Pattern string // for whole keys
	AnyKey  bool   // all keys that match are locks, and not only those in a known format

	deniedKeys, unreadHashes int
	seed                     maphash.Seed
	found                    map[uint64]bool // a scan can return a key twice
}

// Notes returns a sentence for each reason why the list may lack locks for want of a right.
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

// List yields the held locks in no order, named as their keys are. It leaves out the keys of Lockkeeper. The first
// error ends it.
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

// readLocks returns the keys that the search takes for locks.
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

// auxiliarySuffix ends the keys that Lockkeeper keeps beside its locks, with any prefix.
var auxiliarySuffix = regexp.MustCompile(`^:lk-[a-z]+$`)

func (r *Reader) isAuxiliaryKey(key string) bool {
	name, hasPrefix := strings.CutPrefix(key, r.locks.Prefix())
	return auxiliarySuffix.MatchString(key[max(0, strings.LastIndexByte(key, ':')):]) || hasPrefix && keyspace.Type(name) != ""
}

// pages yields the keys that match, some at a time. A pattern without wildcards is a key, which needs no scan.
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
