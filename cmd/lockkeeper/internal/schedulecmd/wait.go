package schedulecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// beginWait makes subsequent reads retry during Redis outages. Call it after Redis has responded once.
func (c *console) beginWait() { c.retrier = c.NewRetrier() }

// read calls a function that reads from Redis. After beginWait, it retries until Redis responds.
func (c *console) read(ctx context.Context, read func() error) error {
	if c.retrier == nil {
		return read()
	}

	return c.retrier.Do(ctx, read)
}

// poll is fetchStatus with the retries of read.
func (c *console) poll(ctx context.Context) (s *status, err error) {
	err = c.read(ctx, func() (err error) {
		s, err = c.fetchStatus(ctx)
		return err
	})
	return s, err
}

// pollHistory returns a job's recent runs, with the retries of read.
func (c *console) pollHistory(ctx context.Context, job string, limit int) (runs []schedule.Run, err error) {
	err = c.read(ctx, func() (err error) {
		runs, err = c.scheduler.History(ctx, job, limit)
		return c.Server.Explain(err)
	})
	return runs, err
}

// pollCancellation returns the record of a job's last canceled trigger, with the retries of read.
func (c *console) pollCancellation(ctx context.Context, job string) (last schedule.Cancellation, err error) {
	err = c.read(ctx, func() (err error) {
		last, err = c.scheduler.LastCancellation(ctx, job)
		return c.Server.Explain(err)
	})
	return last, err
}

// timeoutError wraps notEnded as a timeout. During an outage, it reports instead that the run's state is unknown.
func (c *console) timeoutError(job string, timeout time.Duration, notEnded error) error {
	if outageErr := c.retrier.OutageErr(); outageErr != nil {
		return cli.Timeout(fmt.Errorf("timed out after %s without learning whether the run of %s has ended: %s", timeout, job, outageErr.Error()))
	}

	return cli.Timeout(notEnded)
}
