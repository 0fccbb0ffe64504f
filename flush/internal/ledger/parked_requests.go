package ledger

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Consumed entries are parked in the database. Operators see only copies in the Keys.Parked hash, so they ask the worker
// to retry or drop them. Only the oldest entries are copied (take.MaxListed). The rest are represented by one summary per
// mapping, with ID 0. The summary's Version is the ID of the last copied entry.
//
// Each request is a field of the hash Keys.Requests, named like the parked entry. Its value has the action, a random token
// that distinguishes repeated requests, and the Version if there is one:
//
//	"orders entry 1712"  "retry TOKEN"
//	"orders entry 0"     "drop TOKEN 1950"  drops the entries after the ID 1950

// The actions of a Request.
const (
	actionRetry = "retry"
	actionDrop  = "drop"
)

// A Request is an operator's request to retry or drop a consumed entry that is parked.
type Request struct {
	Key    string
	ID     int64
	IsDrop bool

	// ListedUpTo is set when a summary is dropped. Entries up to this ID are listed individually, and are not dropped.
	ListedUpTo int64

	name, stored string // the field and its value
}

// storeRequests asks the worker to retry or drop the consumed entries in list, and returns their number. It ignores the
// other elements of list.
func (l *Ledger) storeRequests(ctx context.Context, action string, list []Parked) (int, error) {
	stored := action + " " + rand.Text()
	args := []string{hashSet}
	count := 0
	for _, p := range list {
		if p.Kind == TakenEntry {
			args = append(args, ParkedName(p.Key, p.Entry), strings.TrimSpace(stored+" "+p.Version))
			count++
		}
	}
	if count == 0 {
		return 0, nil
	}
	if _, err := l.redis.Eval(ctx, hashFieldsScript, []string{l.keys.Requests}, args...); err != nil {
		return 0, err
	}
	// Changing this field tells the worker that there are requests to read.
	return count, l.setControl(ctx, fieldRequests, stored)
}

// LastRequest returns a string that changes when there are new requests.
func (c Control) LastRequest() string { return c.fields[fieldRequests] }

// ReadRequests returns all requests. It may return one twice.
func (l *Ledger) ReadRequests(ctx context.Context) (requests []Request, err error) {
	err = l.scanHash(ctx, l.keys.Requests, func(names, values []string) error {
		for i, name := range names {
			requests = append(requests, parseRequest(name, values[i]))
		}
		return nil
	})
	return requests, err
}

// parseRequest reads a field that storeRequests has written.
func parseRequest(name, stored string) Request {
	key, id := splitParkedName(name)
	request := Request{Key: key, ID: script.Number(id), IsDrop: strings.HasPrefix(stored, actionDrop), name: name, stored: stored}
	if words := strings.Fields(stored); request.IsDrop && len(words) == 3 { // as in "drop TOKEN 1950"
		request.ListedUpTo = script.Number(words[2])
	}
	return request
}

// splitParkedName is the reverse of ParkedName for an entry: "orders entry 1712" gives "orders" and "1712".
func splitParkedName(name string) (key, id string) {
	id = name[strings.LastIndexByte(name, ' ')+1:]
	afterKey := ParkedName("", id) // " entry 1712"
	return strings.TrimSuffix(name, afterKey), id
}

// RemoveRequests removes requests that are done, unless they were made again since they were read.
func (l *Ledger) RemoveRequests(ctx context.Context, done []Request) error {
	var args []string
	for _, r := range done {
		if r.name != "" { // the worker's own requests aren't stored
			args = append(args, r.name, r.stored)
		}
	}
	const argsPerRequest = 2
	_, err := l.evalInChunks(ctx, hashFieldsScript, []string{l.keys.Requests}, []string{hashDeleteIfUnchanged}, args, argsPerRequest*source.MaxKeys)
	return err
}

// RequestRewrite makes the worker forget which fields, members, elements and entries it has written.
func (l *Ledger) RequestRewrite(ctx context.Context) error {
	return l.setControl(ctx, fieldRewrite, rand.Text())
}

// LastRewrite returns a string that changes with each RequestRewrite.
func (c Control) LastRewrite() string { return c.fields[fieldRewrite] }
