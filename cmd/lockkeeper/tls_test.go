package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestTLSErrorsNameTheMissingFlag(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.TLS())
	ca := configGet(t, server, "tls-ca-cert-file")
	cert := configGet(t, server, "tls-cert-file")
	key := configGet(t, server, "tls-key-file")
	ls := func(more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"ls", "--redis", server.URL()}, more...)...)
	}

	ls().Assert(t, cli.ExitUnavailable, "", "specify its CA certificate with --redis-ca-file")
	ls("--redis-ca-file", ca, "--redis-server-name", "example.com").
		Assert(t, cli.ExitUnavailable, "", "specify that name with --redis-server-name")
	clitest.Run(t, "ls", "--redis", server.URL()+"?skip_verify=true", "--redis-ca-file", ca).
		Assert(t, cli.ExitOK, "", "disables certificate verification")
	ls("--redis-ca-file", ca, "--redis-server-name", "localhost").Assert(t, cli.ExitOK, "", "")

	server.Do(t, "CONFIG", "SET", "tls-auth-clients", "yes")
	ls("--redis-ca-file", ca).
		Assert(t, cli.ExitUnavailable, "", "requires a client certificate: specify it with --redis-cert-file")
	ls("--redis-ca-file", ca, "--redis-cert-file", cert, "--redis-key-file", key).Assert(t, cli.ExitOK, "", "")

	ls("--redis-ca-file", key).Assert(t, cli.ExitUsage, "", "contains no PEM certificate")
	ls("--redis-ca-file", ca+"-not").Assert(t, cli.ExitUsage, "", "no such file")
	ls("--redis-key-file", key).Assert(t, cli.ExitUsage, "", "--redis-key-file requires --redis-cert-file")
	ls("--redis-cert-file", cert).Assert(t, cli.ExitUsage, "", "--redis-cert-file and --redis-key-file: ")
	clitest.Run(t, "ls", "--redis", "redis://"+server.Addr(), "--redis-ca-file", ca).
		Assert(t, cli.ExitUsage, "", "requires TLS: use rediss in the Redis URL, as in rediss://[user")
}
