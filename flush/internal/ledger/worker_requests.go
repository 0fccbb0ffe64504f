package ledger

import (
	"context"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Other processes send requests to the active worker by changing fields of the control hash, which the worker
// polls.

// RequestPass asks the active worker for an immediate pass.
func (l *Ledger) RequestPass(ctx context.Context) error {
	return l.setControl(ctx, fieldPassRequest, strconv.FormatInt(time.Now().UnixNano(), 10))
}

// LastPassRequest returns a string that changes with each RequestPass.
func (c Control) LastPassRequest() string { return c.fields[fieldPassRequest] }

// RequestStepDown asks the worker with this epoch to step down.
func (l *Ledger) RequestStepDown(ctx context.Context, epoch int64) error {
	return l.setControl(ctx, fieldStepDown, strconv.FormatInt(epoch, 10))
}

// StepDown returns the epoch that was last asked to end, and false if none was.
func (c Control) StepDown() (epoch int64, requested bool) {
	text := c.fields[fieldStepDown]
	return script.Number(text), text != ""
}

// ScanRequest returns the number of the last request for a scan, or 0.
func (c Control) ScanRequest() int64 { return script.Number(c.fields[fieldScan]) }

// RequestScan asks the active worker for a scan, and returns the number of the request.
func (l *Ledger) RequestScan(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) { c.raiseField(fieldScan) })
	if err != nil {
		return 0, err
	}
	return c.ScanRequest(), nil
}
