package schedulecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// beginWait makes all further reads go on through outages of Redis. Call it once Redis has answered.
func (c *console) beginWait() { c.retrier = c.NewRetrier() }

// read calls a function that reads from Redis: once, or after beginWait until Redis answers.
func (c *console) read(ctx context.Context, read func() error) error {
	if c.retrier == nil {
		return read()
	}

	return c.retrier.Do(ctx, read)
}

// poll is look for a command that waits.
func (c *console) poll(ctx context.Context) (s *status, err error) {
	err = c.read(ctx, func() (err error) {
		s, err = c.look(ctx)
		return err
	})
	return s, err
}

// pollHistory returns the last runs of a job, for a command that waits.
func (c *console) pollHistory(ctx context.Context, job string, most int) (runs []schedule.Run, err error) {
	err = c.read(ctx, func() (err error) {
		runs, err = c.scheduler.History(ctx, job, most)
		return c.Server.Explain(err)
	})
	return runs, err
}

// tooLate returns the error for a wait whose time is over. During an outage the run may have ended all the same, so
// the error says that in place of notEnded.
func (c *console) tooLate(job string, timeout time.Duration, notEnded error) error {
	if trouble := c.retrier.OutageErr(); trouble != nil {
		return cli.Timeout(fmt.Errorf("timed out after %s without learning whether the run of %s has ended: %s", timeout, job, trouble.Error()))
	}

	return cli.Timeout(notEnded)
}
