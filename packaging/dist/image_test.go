package main

import (
	"crypto/x509"
	"os/exec"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// checkImage builds the image without a network, and runs the demo and the pods of a schedule in it.
func checkImage(t *testing.T, dist string) {
	need(t, "hash buildah")
	storage := t.TempDir()
	prepare := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "buildah", append([]string{"--root=" + storage + "/root", "--runroot=" + storage + "/run", "--storage-driver=vfs"}, args...)...)
		cmd.Env = append(cmd.Environ(), "BUILDAH_ISOLATION=chroot")
		return cmd
	}
	buildah := func(args ...string) string {
		t.Helper()
		return mustRun(t, prepare(args...))
	}
	buildah("build", "--quiet", "--network=none", "--file=packaging/Dockerfile", "--tag=lockkeeper", dist)
	container := buildah("from", "lockkeeper")
	if config := buildah("inspect", "--format={{.OCIv1.Config.User}} {{.OCIv1.Config.Entrypoint}}", container); config != "65532:65532 [/lockkeeper]" {
		t.Errorf("user and entry point are %s", config)
	}
	out := buildah("run", container, "--", "/lockkeeper", "demo", "--ttl=1s", "--seconds=8")
	assert.Contains(t, out, "0 differences")
	checkPods(t, prepare, container)
}

func TestRootCertificates(t *testing.T) {
	need(t)
	t.Chdir("../..")
	text, err := rootCertificates(t.Context())
	if err != nil || !x509.NewCertPool().AppendCertsFromPEM(text) {
		t.Errorf("%v, %d bytes", err, len(text))
	}
}
