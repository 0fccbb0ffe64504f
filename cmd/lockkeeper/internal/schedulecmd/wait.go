package schedulecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// beginWait makes subsequent reads retry during Redis outages. Call it after Redis has responded once.
func (c *console) beginWait() { c.retrier = c.NewRetrier() }

// read calls a function that reads from Redis. After beginWait, it retries until Redis responds.
func (c *console) read[T any](ctx context.Context, read func() (T, error)) (value T, err error) {
	if c.retrier == nil {
		return read()
	}

	err = c.retrier.Do(ctx, func() (err error) {
		value, err = read()
		return err
	})
	return value, err
}

// poll is fetchStatus with the retries of read.
func (c *console) poll(ctx context.Context) (*monitor.Schedule, error) {
	return c.read(ctx, func() (*monitor.Schedule, error) { return c.fetchStatus(ctx) })
}

// pollHistory returns a job's recent runs, with the retries of read.
func (c *console) pollHistory(ctx context.Context, job string, limit int) ([]schedule.Run, error) {
	return c.read(ctx, func() ([]schedule.Run, error) {
		runs, err := c.scheduler.History(ctx, job, limit)
		return runs, c.Server.Explain(err)
	})
}

// pollCancellation returns the record of a job's last canceled trigger, with the retries of read.
func (c *console) pollCancellation(ctx context.Context, job string) (schedule.Cancellation, error) {
	return c.read(ctx, func() (schedule.Cancellation, error) {
		last, err := c.scheduler.LastCancellation(ctx, job)
		return last, c.Server.Explain(err)
	})
}

// timeoutError wraps notEnded as a timeout. During an outage, it reports instead that the run's state is unknown.
func (c *console) timeoutError(job string, timeout time.Duration, notEnded error) error {
	if outageErr := c.retrier.OutageErr(); outageErr != nil {
		return cli.Timeout(fmt.Errorf("timed out after %s without learning whether the run of %s has ended: %s", timeout, job, outageErr.Error()))
	}

	return cli.Timeout(notEnded)
}
