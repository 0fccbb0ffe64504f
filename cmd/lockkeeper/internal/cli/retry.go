package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Retrier retries a waiting command's reads during Redis outages. Use it only after Redis has responded once, so that
// a wrong URL fails immediately.
type Retrier struct {
	console     *Console
	outageErr   error     // error from the last read; nil if Redis responded
	recoveredAt time.Time // when the last outage ended; zero if there was none
}

// NewRetrier returns a Retrier that has seen no outage.
func (c *Console) NewRetrier() *Retrier { return &Retrier{console: c} }

// Do calls read until it succeeds, fails permanently, or ctx is done. read must pass Redis errors through
// Server.Explain. Do reports each outage once on standard error.
func (r *Retrier) Do(ctx context.Context, read func() error) error {
	for {
		isSameOutage := r.outageErr != nil || r.IsRecovering()
		err := read()
		switch {
		case err != nil && (ctx.Err() != nil || TimedOut(ctx)):
			return err
		case !IsTransient(err) || r.console.Server.IsMisconfigured(err):
			if r.outageErr != nil {
				r.outageErr, r.recoveredAt = nil, time.Now()
			}

			return err
		case !isSameOutage:
			r.console.Remark("waiting for Redis: %v", err)
		}

		r.outageErr = err
		if err := Sleep(ctx, PollInterval); err != nil {
			return err
		}
	}
}

// OutageErr returns the last Redis error if Do's context was canceled or expired during an outage, or nil.
func (r *Retrier) OutageErr() error { return r.outageErr }

// IsRecovering reports whether Redis recovered so recently that other processes may not have noticed yet.
func (r *Retrier) IsRecovering() bool {
	return !r.recoveredAt.IsZero() && time.Since(r.recoveredAt) < recoveryPeriod
}

// IsTransient reports whether an error from Server.Explain may resolve without intervention.
func IsTransient(err error) bool {
	if reply, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return reply.Transient()
	}

	return IsUnavailable(err)
}

// IsMisconfigured reports whether an apparent outage is a configuration error that retrying won't fix.
func (s *Server) IsMisconfigured(err error) bool {
	if reply, ok := errors.AsType[*lockkeeper.ReplyError](err); ok {
		return s.topology == OneServer && script.IsMoved(reply.Message)
	}

	if sentinelErr, ok := errors.AsType[redis.Error](err); ok {
		return !lockkeeper.NewReplyError(sentinelErr.Error()).Transient()
	}

	return errors.As(err, new(*tls.CertificateVerificationError))
}
