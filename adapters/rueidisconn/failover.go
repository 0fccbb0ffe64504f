package rueidisconn

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// setFinder tells a finder how client finds its servers. By itself, rueidis looks for them after a
// redirection or a broken connection, but not while a node is silent.
func setFinder(f *script.Finder, client rueidis.Client) {
	if client.Mode() == rueidis.ClientModeCluster {
		// Rueidis picks a random node for the request. A look that connects to the silent node lasts as
		// long as ClientOption.Dialer.Timeout, and the others must not wait for it.
		f.Most, f.Look = 32, func() {
			client.Do(&failedOnce{Context: context.Background()}, client.B().Arbitrary("PING").Build())
		}
	}
}

// redirected sends a request whose primary can't be reached to other nodes of the cluster. The first one that
// can be reached redirects rueidis to the new primary. By itself, rueidis asks for the slots up to a second later.
func (c *Conn) redirected(ctx context.Context, cmd rueidis.Completed) (result rueidis.RedisResult) {
	for i := range 10 {
		result = c.client.Do(ctx, cmd.SetSlot(strconv.Itoa(i))) // as if the request had this key
		if script.Unsent(result.NonRedisError()) == nil || ctx.Err() != nil {
			break
		}
	}
	return result
}

// failedOnce is the context of a request that fails before it is sent, although the context goes on.
// Then rueidis asks the nodes of a cluster for their slots.
type failedOnce struct {
	context.Context
	failed atomic.Bool
}

func (c *failedOnce) Err() error {
	if c.failed.Swap(true) {
		return nil
	}
	return errors.New("look for the primary")
}

// An ownConn is a connection outside those that rueidis shares among all requests to one address.
// Rueidis keeps the shared ones for ever if their server has become a replica, and for
// ClientOption.ConnWriteTimeout if it has fallen silent. By then, the address may lead to a new server.
type ownConn struct {
	client rueidis.Client
	wanted atomic.Bool                             // the shared connections have failed: all requests go here from now on
	conn   atomic.Pointer[rueidis.DedicatedClient] // nil until one has answered
	used   atomic.Bool                             // since the last look of closeIdle
}

// ownIdle is how long a connection without requests stays open.
const ownIdle = 15 * time.Second

// silentAfter is how long a request must be unanswered to prove that the server is silent.
const silentAfter = 200 * time.Millisecond

// note checks why a request has failed, and how long it lasted.
func (o *ownConn) note(err error, lasted time.Duration) {
	var reply *lockkeeper.ReplyError
	isReadOnly := errors.As(err, &reply) && reply.Code == "READONLY"
	if isReadOnly || errors.Is(err, context.DeadlineExceeded) && lasted >= silentAfter {
		o.wanted.Store(true)
	}
}

// do runs a command on the own connection. If there is none, it makes one, and keeps it if the server
// answers. Connecting may take longer than ctx.
func (o *ownConn) do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	o.used.Store(true)
	conn := o.conn.Load()
	if conn != nil {
		result := (*conn).Do(ctx, cmd)
		if leadsNowhere(result) && o.conn.CompareAndSwap(conn, nil) {
			(*conn).Close()
		}
		return result
	}
	return o.doOnNew(ctx, cmd)
}

// doOnNew runs a command on a new connection. If the server answers, all requests go there from now on. A former own
// connection stays open a little longer, for the requests on it.
func (o *ownConn) doOnNew(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	former := o.conn.Load()
	fresh, _ := o.client.Dedicate()
	result := fresh.Do(ctx, cmd)
	if leadsNowhere(result) || !o.conn.CompareAndSwap(former, &fresh) {
		fresh.Close()
		return result
	}
	if former != nil {
		time.AfterFunc(ownIdle, (*former).Close)
	}
	o.wanted.Store(true)
	time.AfterFunc(ownIdle, func() { o.closeIdle(&fresh) })
	return result
}

// CloseIdleConnections closes the connection that this Conn may have outside its client. The next
// request makes a new one if necessary.
func (c *Conn) CloseIdleConnections() {
	if c.own == nil {
		return
	}
	if conn := c.own.conn.Swap(nil); conn != nil {
		(*conn).Close()
	}
}

// closeIdle closes a connection that has not been used for a while. Otherwise it would stay open if the
// application closes only its client.
func (o *ownConn) closeIdle(conn *rueidis.DedicatedClient) {
	switch {
	case o.conn.Load() != conn:
	case o.used.Swap(false):
		time.AfterFunc(ownIdle, func() { o.closeIdle(conn) })
	case o.conn.CompareAndSwap(conn, nil):
		(*conn).Close()
	}
}

// leadsNowhere reports whether a connection gives no answer, or leads to a replica.
func leadsNowhere(result rueidis.RedisResult) bool {
	reply, isReply := rueidis.IsRedisErr(result.Error())
	return result.NonRedisError() != nil || isReply && strings.HasPrefix(reply.Error(), "READONLY")
}

// ForSentinel returns an option for rueidis.NewClient with the timeouts that locks need behind
// Sentinel. It does not change timeouts that are already set.
//
// If the machine of the primary falls silent together with the Sentinel that the client uses, rueidis asks the
// next Sentinel after these timeouts. By default it waits for the silent one, and all leases are lost.
// ConnWriteTimeout becomes 1 s, which also ends the application's own commands, except blocking ones.
func ForSentinel(option rueidis.ClientOption) rueidis.ClientOption {
	for _, timeout := range []*time.Duration{
		&option.ConnWriteTimeout, &option.Dialer.Timeout, &option.Sentinel.Dialer.Timeout, &option.Sentinel.TopologyRefreshInterval,
		&option.Sentinel.Dialer.KeepAlive, // without it, rueidis does not check whether a Sentinel still answers
	} {
		if *timeout == 0 {
			*timeout = time.Second
		}
	}
	return option
}

// TimeoutAdvice implements lockkeeper.TimeoutAdviser.
func (c *Conn) TimeoutAdvice(ttl time.Duration) string {
	timeout, ok := connWriteTimeout(c.client)
	if !ok || script.InTime(timeout+time.Second, ttl) {
		return ""
	}
	return fmt.Sprintf("make the client with rueidis.NewClient(rueidisconn.ForSentinel(option)); ConnWriteTimeout is %s", timeout)
}

// connWriteTimeout reads the option of a client behind Sentinel. Rueidis has no method for that. So the
// option is unknown if another package has wrapped the client, or if the field has another name.
func connWriteTimeout(client rueidis.Client) (time.Duration, bool) {
	value := reflect.Indirect(reflect.ValueOf(client))
	if client.Mode() != rueidis.ClientModeSentinel || value.Kind() != reflect.Struct {
		return 0, false
	}
	if value = value.FieldByName("mOpt"); value.Kind() != reflect.Pointer || value.Elem().Kind() != reflect.Struct {
		return 0, false
	}
	value = value.Elem().FieldByName("ConnWriteTimeout")
	if !value.IsValid() || !value.CanInt() {
		return 0, false
	}
	return time.Duration(value.Int()), true
}
