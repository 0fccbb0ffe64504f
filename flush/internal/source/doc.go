// Package source works on the application's keys in Redis: it finds out whether they are spread over hash
// slots, looks at the fields that no column takes, and creates keys for a load.
package source
