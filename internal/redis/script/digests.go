package script

import "sync"

// maxDigests bounds the memory of a Digests. Lockkeeper sends far fewer scripts, but an application can pass any
// source to an adapter.
const maxDigests = 64

// Digests caches the SHA-1 digests of the scripts that were sent to one server. The zero value is ready, and it is
// safe for concurrent use.
type Digests struct {
	mu       sync.Mutex
	bySource map[string]string
}

// LoadOrStore returns the digest of src, and reports whether it was already cached.
func (d *Digests) LoadOrStore(src string) (sha string, loaded bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if sha, ok := d.bySource[src]; ok {
		return sha, true
	}

	if d.bySource == nil || len(d.bySource) >= maxDigests {
		d.bySource = make(map[string]string)
	}

	sha = newForm(src).sha
	d.bySource[src] = sha
	return sha, false
}
