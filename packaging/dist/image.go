package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
)

// image makes the files of the image, for packaging/Dockerfile.
func (r *release) image(ctx context.Context, arch string, files map[string][]byte) error {
	certificates, err := rootCertificates(ctx)
	if err != nil {
		return err
	}

	zones, err := zoneFiles(ctx, zoneDir)
	if err != nil {
		return err
	}

	contents := map[string][]byte{
		"lockkeeper": files["lockkeeper"], "tmp/": nil, "etc/ssl/certs/ca-certificates.crt": certificates,
		"licenses/LICENSE": files["LICENSE"], "licenses/" + notices: files[notices],
	}
	maps.Copy(contents, zones)
	data, err := r.tarball("", contents)
	if err != nil {
		return err
	}

	return r.write("lockkeeper-"+r.version+"-image-"+arch+".tar.gz", data)
}

// rootCertificates returns the certificates that Mozilla trusts, as PEM. They come from a Go module,
// because this machine's own may include some that only its owner trusts.
func rootCertificates(ctx context.Context) ([]byte, error) {
	folder, err := command(ctx, nil, "go", "-C", "packaging/tools", "list", "-f", "{{.Dir}}", "golang.org/x/crypto/x509roots/fallback/bundle")
	if err != nil {
		return nil, err
	}

	bundle, err := os.ReadFile(filepath.Join(folder, "bundle.der"))
	if err != nil {
		return nil, err
	}

	roots, err := x509.ParseCertificates(bundle)
	if err != nil {
		return nil, fmt.Errorf("bundle.der: %w", err)
	}

	var text bytes.Buffer
	for _, root := range roots {
		text.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Raw}))
	}

	return text.Bytes(), nil
}
