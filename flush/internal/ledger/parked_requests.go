package ledger

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// An entry that was taken is parked in the database. Operators see it through a copy in the hash Keys.Parked, so they
// can't retry or drop it there, and ask the worker to. Only the oldest entries get a copy (take.MaxListed). One summary for
// each mapping, with the ID 0, stands for the others. Its Version is the ID of the last entry that has a copy.
//
// Each request is a field of the hash Keys.Requests, named like the parked entry. Its value has the action, a random token
// that tells a repeated request from the first, and the Version if there is one:
//
//	"orders entry 1712"  "retry TOKEN"
//	"orders entry 0"     "drop TOKEN 1950"  drops the entries after the ID 1950

// The operations of pickScript on a hash.
const (
	pickSetFields  = "set"
	pickDropFields = "drop"
)

// The actions of a Request.
const (
	actionRetry = "retry"
	actionDrop  = "drop"
)

// A Request is what an operator wants done with a taken entry that is parked.
type Request struct {
	Key    string
	ID     int64
	IsDrop bool

	ListedUpTo int64 // for the drop of a summary, its Version: the entries up to this ID had copies, and stay

	name, stored string // the field and its value
}

// storeRequests asks for an action on the taken entries among list, and returns their number.
func (l *Ledger) storeRequests(ctx context.Context, action string, list []Parked) (int, error) {
	args, stored := []string{pickSetFields}, action+" "+rand.Text()
	for _, p := range list {
		if p.Kind == TakenEntry {
			args = append(args, ParkedName(p.Key, p.Entry), strings.TrimSpace(stored+" "+p.Version))
		}
	}
	if len(args) == 1 {
		return 0, nil
	}
	if _, err := l.redis.Eval(ctx, pickScript, []string{l.keys.Requests}, args...); err != nil {
		return 0, err
	}
	return len(args) / 2, l.setControl(ctx, fieldRequests, stored)
}

// LastRequest returns a text that changes when there are new requests.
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
	if words := strings.Fields(stored); request.IsDrop && len(words) == 3 {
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
		if r.name != "" { // the worker has made the others itself
			args = append(args, r.name, r.stored)
		}
	}
	_, err := l.evalInParts(ctx, pickScript, []string{l.keys.Requests}, []string{pickDropFields}, args, 2*source.MaxKeys)
	return err
}

// RequestRewrite makes the worker forget which fields, members, elements and entries it has written.
func (l *Ledger) RequestRewrite(ctx context.Context) error {
	return l.setControl(ctx, fieldRewrite, rand.Text())
}

// LastRewrite returns a text that changes with each RequestRewrite.
func (c Control) LastRewrite() string { return c.fields[fieldRewrite] }
