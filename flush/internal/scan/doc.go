// Package scan finds changes that the application hasn't marked. It compares keys with their digests, captures Redis
// change notifications, and passes the keys of take mappings to the consumer.
package scan
