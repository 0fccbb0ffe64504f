package source

import (
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
)

// ErrCluster means that the job's mappings or client can't work with Redis Cluster. Package flush exports it.
var ErrCluster = errors.New("flush: not possible on a Redis Cluster")

// A RequestError wraps the error from a failed Redis request.
type RequestError struct {
	job string
	err error
}

func (e *RequestError) Error() string { return fmt.Sprintf("flush: job %q: Redis: %v", e.job, e.err) }

func (e *RequestError) Unwrap() error { return e.err }

// UnexpectedReply returns the error for a reply that no script of the flush gives.
func UnexpectedReply(reply any) error {
	return fmt.Errorf("flush: unexpected reply from Redis: %v (%T)", reply, reply)
}

// IsRefusal reports whether err is a Redis error reply that retrying won't fix.
func IsRefusal(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && !reply.Transient()
}

// IsFull reports whether Redis rejected a request because it has reached maxmemory.
func IsFull(err error) bool {
	var reply *lockkeeper.ReplyError
	return errors.As(err, &reply) && reply.Code == "OOM"
}

func (r *Redis) wrapError(err error) error {
	return &RequestError{job: r.job.Name, err: err}
}
