package rueidisconn

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// reloadSlots makes rueidis ask a cluster for its slots. By itself, it does that after a redirection or a broken
// connection, but not while a node is silent. Rueidis does not tell the result, so the Conn asks too, for its gates.
func (c *Conn) reloadSlots() {
	ctx := &failedOnce{Context: context.Background()}
	c.client.Do(ctx, c.client.B().Arbitrary("PING").Build())
	ofAnyPrimary := c.client.B().Arbitrary("CLUSTER", "SLOTS").Build().SetSlot(rand.Text()) // rueidis would prefer one node
	value, _ := replyOrFailure(ctx, c.client.Do(ctx, ofAnyPrimary))
	if ranges := script.ParseSlotRanges(value); ranges != nil {
		c.slots.Store(&ranges)
	}
}

// redirected sends a request whose primary can't be reached to other nodes of the cluster. The first one that
// can be reached redirects rueidis to the new primary. By itself, rueidis asks for the slots up to a second later.
func (c *Conn) redirected(ctx context.Context, cmd rueidis.Completed) (result rueidis.RedisResult) {
	for i := range 10 {
		result = c.client.Do(ctx, cmd.SetSlot(strconv.Itoa(i))) // as if the request had this key
		if script.DialError(result.NonRedisError()) == nil || ctx.Err() != nil {
			break
		}
	}

	return result
}

// failedOnce is the context of a request that fails before it is sent, although the context continues.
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

// ForSentinel returns option with the timeouts that locks need under Sentinel, ready for
// rueidis.NewClient. Timeouts that are already set are preserved.
//
// They let rueidis move to the next Sentinel when its current one becomes unresponsive along with the
// primary. With the defaults, it keeps waiting and all leases are lost.
//
// ConnWriteTimeout is set to 1 s. This limit also applies to your application's commands, except
// blocking ones.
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

// UsesSentinel reports whether the client finds its primary through Sentinel. If so, lockkeeper.New
// warns unless Config.Sentinel is set.
func (c *Conn) UsesSentinel() bool { return c.client.Mode() == rueidis.ClientModeSentinel }

// TimeoutAdvice implements lockkeeper.TimeoutAdviser.
func (c *Conn) TimeoutAdvice(ttl time.Duration) string {
	timeout, ok := connWriteTimeout(c.client)
	if !ok || script.LeasesSurvive(timeout+time.Second, ttl) {
		return ""
	}

	return fmt.Sprintf("create the client with rueidis.NewClient(rueidisconn.ForSentinel(option)); ConnWriteTimeout is %s", timeout)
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
