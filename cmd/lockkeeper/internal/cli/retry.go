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

// A Retrier carries the reads of a waiting command through outages of Redis. Use it once Redis has answered the
// command, so that a wrong URL ends the command at once.
type Retrier struct {
	console *Console
	trouble error     // of the last read; nil if Redis has answered it
	back    time.Time // when Redis answered after the last outage; zero if there was none
}

// NewRetrier returns a Retrier that has seen no outage.
func (c *Console) NewRetrier() *Retrier { return &Retrier{console: c} }

// Do calls read until it succeeds, fails in a way that waiting can't mend, or ctx ends. read returns errors of Redis
// as Server.Explain does. Do reports each outage once on standard error.
func (r *Retrier) Do(ctx context.Context, read func() error) error {
	for {
		isSameOutage := r.trouble != nil || r.IsRecovering()
		err := read()
		switch {
		case err != nil && (ctx.Err() != nil || TimedOut(ctx)):
			return err
		case !IsTransient(err) || r.console.Server.isSetUpWrong(err):
			if r.trouble != nil {
				r.trouble, r.back = nil, time.Now()
			}

			return err
		case !isSameOutage:
			r.console.Remark("waiting for Redis: %v", err)
		}

		r.trouble = err
		if err := Sleep(ctx, PollInterval); err != nil {
			return err
		}
	}
}

// OutageErr returns the error of the outage during which the context of Do has ended, or nil.
func (r *Retrier) OutageErr() error { return r.trouble }

// HasSeenOutage reports whether Redis was away, and so may have lost data.
func (r *Retrier) HasSeenOutage() bool { return !r.back.IsZero() }

// IsRecovering reports whether Redis has come back so recently that other processes may not have noticed yet.
func (r *Retrier) IsRecovering() bool { return r.HasSeenOutage() && time.Since(r.back) < calmAfter }

// IsTransient reports whether an error from Server.Explain can end by itself.
func IsTransient(err error) bool {
	var reply *lockkeeper.ReplyError
	if errors.As(err, &reply) {
		return reply.Transient()
	}

	return IsUnavailable(err)
}

// isSetUpWrong reports whether an error that looks like an outage lasts until a person changes a setting.
func (s *Server) isSetUpWrong(err error) bool {
	var reply *lockkeeper.ReplyError
	var ofSentinel redis.Error
	switch {
	case errors.As(err, &reply):
		return s.topology == OneServer && script.IsMoved(reply.Message)
	case errors.As(err, &ofSentinel):
		return !lockkeeper.NewReplyError(ofSentinel.Error()).Transient()
	}

	return errors.As(err, new(*tls.CertificateVerificationError))
}
