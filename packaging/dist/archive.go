package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"maps"
	"slices"
)

// modeOf returns the permissions of a file in an archive or a package.
func modeOf(name string) fs.FileMode {
	switch name {
	case "lockkeeper":
		return 0o755
	case "tmp/": // of the image
		return 0o1777
	}

	return 0o644
}

// tarball packs files below a folder, ordered by name, with the date of the commit and without an
// owner. So the same files make the same bytes.
func (r *release) tarball(folder string, files map[string][]byte) ([]byte, error) {
	var out bytes.Buffer
	packed, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return nil, err
	}

	w := tar.NewWriter(packed)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		err := w.WriteHeader(&tar.Header{
			Name: folder + name, Mode: int64(modeOf(name)), Size: int64(len(files[name])), ModTime: r.date, Format: tar.FormatPAX,
		})
		if err != nil {
			return nil, err
		}

		if _, err := w.Write(files[name]); err != nil {
			return nil, err
		}
	}

	err = errors.Join(w.Close(), packed.Close())
	return out.Bytes(), err
}

// zip is tarball for Windows.
func (r *release) zip(folder string, files map[string][]byte) ([]byte, error) {
	var out bytes.Buffer
	w := zip.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		header := &zip.FileHeader{Name: folder + name, Method: zip.Deflate, Modified: r.date}
		header.SetMode(modeOf(name))
		file, err := w.CreateHeader(header)
		if err != nil {
			return nil, err
		}

		if _, err := file.Write(files[name]); err != nil {
			return nil, err
		}
	}

	err := w.Close()
	return out.Bytes(), err
}
