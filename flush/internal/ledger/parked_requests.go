package ledger

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// An entry that was taken is parked in the database, and the hash parked has only a copy to show. So an operator
// asks the worker to retry or drop it.
//
// Each request is a field of the hash Keys.Requests, named like the parked entry. Its value has up to three words: the
// action, a random token that tells a repeated request from the first, and Request.ListedUpTo.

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

	ListedUpTo int64 // for a drop of the entries without a copy, the last ID that had one

	name, stored string // the field and its value
}

// storeRequests asks for an action on the taken entries among list, and returns their number.
func (l *Ledger) storeRequests(ctx context.Context, action string, list []Parked) (int, error) {
	args, stored := []string{"set"}, action+" "+rand.Text()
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
			id := name[strings.LastIndexByte(name, ' ')+1:]
			key := strings.TrimSuffix(name, ParkedName("", id))
			request := Request{Key: key, ID: script.Number(id), IsDrop: strings.HasPrefix(values[i], actionDrop), name: name, stored: values[i]}
			if words := strings.Fields(values[i]); request.IsDrop && len(words) == 3 {
				request.ListedUpTo = script.Number(words[2])
			}
			requests = append(requests, request)
		}
		return nil
	})
	return requests, err
}

// RemoveRequests removes requests that are done, unless they were made again since they were read.
func (l *Ledger) RemoveRequests(ctx context.Context, done []Request) error {
	var args []string
	for _, r := range done {
		if r.name != "" { // the worker has made the others itself
			args = append(args, r.name, r.stored)
		}
	}
	_, err := l.evalInParts(ctx, pickScript, []string{l.keys.Requests}, []string{"drop"}, args, 2*source.MaxKeys)
	return err
}

// RequestRewrite makes the worker forget which fields, members, elements and entries it has written.
func (l *Ledger) RequestRewrite(ctx context.Context) error {
	return l.setControl(ctx, fieldRewrite, rand.Text())
}

// LastRewrite returns a text that changes with each RequestRewrite.
func (c Control) LastRewrite() string { return c.fields[fieldRewrite] }
