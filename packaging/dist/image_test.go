package main

import (
	"crypto/x509"
	"os/exec"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// checkImage builds the image without a network, and runs the demo and the pods of a schedule in it.
func checkImage(t *testing.T, dist string) {
	skipUnless(t, "hash buildah")
	storage := t.TempDir()
	flags := []string{"--root=" + storage + "/root", "--runroot=" + storage + "/run", "--storage-driver=vfs"}
	prepare := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "buildah", slices.Concat(flags, args)...)
		cmd.Env = append(cmd.Environ(), "BUILDAH_ISOLATION=chroot")
		return cmd
	}
	buildah := func(args ...string) string {
		t.Helper()
		return mustRun(t, prepare(args...))
	}

	buildah("build", "--quiet", "--network=none", "--file=packaging/Dockerfile", "--tag=lockkeeper", dist)
	container := buildah("from", "lockkeeper")

	config := buildah("inspect", "--format={{.OCIv1.Config.User}} {{.OCIv1.Config.Entrypoint}}", container)
	assert.Equal(t, config, "65532:65532 [/lockkeeper]")

	out := buildah("run", container, "--", "/lockkeeper", "demo", "--ttl=1s", "--seconds=8")
	assert.Contains(t, out, "0 differences")
	checkPods(t, prepare, container)
}

func TestRootCertificatesParse(t *testing.T) {
	skipUnless(t)
	t.Chdir("../..")

	pem, err := rootCertificates(t.Context())

	require.NoError(t, err)
	assert.True(t, x509.NewCertPool().AppendCertsFromPEM(pem), "the bundle must contain a certificate")
}
