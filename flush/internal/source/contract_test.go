package source_test

import (
	"context"
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

type closedConn struct{ lockkeeper.Conn }

func (closedConn) Eval(context.Context, string, []string, []string) (any, error) { return nil, io.EOF }

func (closedConn) EvalSha(context.Context, string, []string, []string) (any, error) {
	return nil, io.EOF
}

func TestContract(t *testing.T) {
	redis := source.NewRedis(closedConn{}, source.Job{Name: "JOB"})
	_, err := redis.Eval(t.Context(), script.Probe, nil)
	require.ErrorIs(t, err, io.EOF)

	contract.Check(t, contract.Text("RequestError", err.Error()))
}
