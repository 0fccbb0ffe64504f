package ledger

import (
	"context"
	"strconv"
	"time"
)

// PrefixesKey is the only key that all prefixes share. Workers that consume keys under a prefix other than the default
// announce that prefix in this hash, which has the format of Keys.Members, so that other jobs find them without a scan.
// The suffix makes release 0.16 recognize the key as one of Lockkeeper's hashes.
const PrefixesKey = "{lockkeeper:flush}:prefixes:lk-listed"

// announcementTTL is the age at which the announcement of a killed worker is removed.
const announcementTTL = time.Minute

// AnnouncePrefix records or renews that a worker uses a prefix.
func (l *Ledger) AnnouncePrefix(ctx context.Context, workerID, prefix string) error {
	_, err := l.exchange(ctx, PrefixesKey, workerID, strconv.Quote(prefix), announcementTTL) // a prefix may be empty
	return err
}

// WithdrawPrefix removes a worker's announcement.
func (l *Ledger) WithdrawPrefix(ctx context.Context, workerID string) error {
	_, err := l.exchange(ctx, PrefixesKey, workerID, "", announcementTTL)
	return err
}

// ReadPrefixes returns the announced prefix of each worker.
func (l *Ledger) ReadPrefixes(ctx context.Context) (prefixes []string, err error) {
	announcements, err := l.exchange(ctx, PrefixesKey, "", "", announcementTTL)
	for _, announcement := range announcements {
		if prefix, err := strconv.Unquote(announcement.Text); err == nil {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, err
}
