package foreign

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	describeScript  = script.New(script.Text(luaFiles, "describe"))
	permittedScript = script.New(script.Text(luaFiles, "permitted"))
)

const (
	// PageKeys is how many keys one request reads.
	PageKeys = 100

	requestTimeout = 5 * time.Second
)

var errUnexpectedReply = errors.New("unexpected reply")

// A description is what lua/describe.lua says about one key.
type description struct {
	key      string
	isDenied bool // the user has no right to the key, so nothing else is known

	exists        bool
	at            time.Time
	ttl           time.Duration
	keyType, clue string
	count         int
}

// isOwnLock reports whether a client of Lockkeeper holds the key.
func (d *description) isOwnLock() bool {
	_, isOurs := script.ParseValue(d.clue)
	return isOurs
}

// queue returns the key as a lock with a foreign holder, or as a free one.
func (d *description) queue() lockkeeper.Queue {
	q := lockkeeper.Queue{State: lockkeeper.State{Name: d.key}, At: d.at}
	if d.exists {
		q.Held, q.Holder, q.Left = true, d.holder(), d.ttl
	}

	return q
}

// describe returns a description of each key, in the same order. It asks for the user's rights first.
func (r *Reader) describe(ctx context.Context, keys ...string) ([]description, error) {
	if len(keys) == 0 {
		return nil, nil
	}

	// ElastiCache Serverless refuses a script without a key. A user may have rights only to the other library's keys.
	reply, err := r.run(ctx, permittedScript, []string{r.locks.Prefix() + "foreign"}, keys)
	if script.Denied(script.ErrorText(err)) {
		reply, err = r.run(ctx, permittedScript, nil, keys)
	}

	if err != nil {
		return nil, err
	}

	isPermitted, ok := script.Bools(reply, len(keys))
	if !ok {
		return nil, errUnexpectedReply
	}

	all := make([]description, len(keys))
	var permitted []*description
	for i, key := range keys {
		all[i] = description{key: key, isDenied: !isPermitted[i]}
		if isPermitted[i] {
			permitted = append(permitted, &all[i])
		}
	}

	return all, r.fill(ctx, permitted)
}

// fill reads the keys in one request, or else side by side in one for each key.
func (r *Reader) fill(ctx context.Context, page []*description) error {
	conn, canTell := r.locks.Conn().(lockkeeper.OneServer)
	if canTell && conn.OneServer() && len(page) > 1 {
		err := r.fillBatch(ctx, page)
		if !errors.As(err, new(*lockkeeper.ReplyError)) { // a refusal may be about one key, or about their slots
			return err
		}
	}

	errs := make([]error, len(page))
	var requests sync.WaitGroup
	for i, d := range page {
		requests.Go(func() {
			errs[i] = r.fillBatch(ctx, page[i:i+1])
			if script.DeniesKey(script.ErrorText(errs[i])) {
				d.isDenied, errs[i] = true, nil
			}
		})
	}

	requests.Wait()
	return cmp.Or(errs...)
}

func (r *Reader) fillBatch(ctx context.Context, page []*description) error {
	keys := make([]string, len(page))
	for i, d := range page {
		keys[i] = d.key
	}

	reply, err := r.run(ctx, describeScript, keys, nil)
	if err != nil {
		return err
	}

	list, _ := reply.([]any)
	if len(list) != 1+len(page) {
		return errUnexpectedReply
	}

	for i, d := range page {
		fields, _ := list[1+i].([]any)
		if len(fields) != 4 {
			return errUnexpectedReply
		}

		left, texts := script.Number(fields[0]), script.Texts(fields)
		d.exists, d.at, d.ttl = left != -2, time.UnixMicro(script.Number(list[0])), time.Duration(left)*time.Millisecond
		d.keyType, d.clue, d.count = texts[1], texts[2], int(script.Number(fields[3]))
	}

	return nil
}

func (r *Reader) run(ctx context.Context, lua *script.Script, keys, args []string) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	return lua.Run(ctx, r.locks.Conn(), &r.shebang, keys, args)
}
