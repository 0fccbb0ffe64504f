package source

import (
	"strconv"
	"sync/atomic"
)

// This file limits how many bytes a pipeline of scripts returns. The scripts can't see each other's totals, so each
// gets a share of the limit. If 16 scripts divide 512 KiB, each has:
//
//   - A soft limit of 32 KiB. The script stops reading there, but its last value can be of any size.
//   - A hard limit of 64 KiB. Beyond that, the script changes nothing and returns only the number of bytes it needs.

const (
	// maxRoundBytes is the byte limit that is divided among the scripts of one pipeline.
	maxRoundBytes = 512 << 10

	// firstWidth is how many scripts share a pipeline while nothing is known about the sizes of their values.
	firstWidth = 16

	// maxWidthGrowth is the largest factor by which a pipeline can be wider than the previous one.
	maxWidthGrowth = 4

	// hardLimitFactor is the ratio of a share's hard limit to its soft limit.
	hardLimitFactor = 2
)

// A Budget limits the bytes that a pipeline returns. From the sizes of the replies, it learns the width of the next
// pipeline: the number of scripts to put in it. The zero value is ready, and is safe for concurrent use.
type Budget struct{ width atomic.Int32 }

// Width returns how many scripts the next pipeline should have at most.
func (b *Budget) Width() int {
	width := b.width.Load()
	if width == 0 {
		return firstWidth
	}
	return int(width)
}

// A Share is the part of a budget for one script.
type Share struct {
	Index int // which of the n scripts of Budget.Send gets this share
	Bytes int // the soft limit: the script stops reading once it has this many bytes

	hasHardLimit bool // false for the first script, so that each pipeline makes progress
}

// Argument encodes the share for a script: the soft limit, then the hard limit if there is one, as in "4096 8192".
func (s Share) Argument() string {
	if s.hasHardLimit {
		return strconv.Itoa(s.Bytes) + " " + strconv.Itoa(hardLimitFactor*s.Bytes)
	}
	return strconv.Itoa(s.Bytes)
}

// IsOverShare reports whether a script has done nothing, because it needs more than its share.
func IsOverShare(reply any) bool {
	_, isNumber := reply.(int64)
	return isNumber
}

// Send runs n scripts with equal shares, and returns each one's last reply. send must run one pipeline, with a script
// for each share. Scripts that exceed their hard limit are retried in a second pipeline, as many as fit, so callers
// must still check IsOverShare. The replies total at most 4 × maxRoundBytes, plus two values of any size.
func (b *Budget) Send(n int, send func([]Share) ([]any, error)) ([]any, error) {
	replies, err := send(equalShares(n))
	if err != nil {
		return nil, err
	}

	// The width is capped even for tiny replies, because Redis may run the scripts back to back.
	b.adjustWidth(n, totalBytesNeeded(replies), maxLongScripts)

	retries := retryShares(replies)
	if len(retries) == 0 {
		return replies, nil
	}
	retryReplies, err := send(retries)
	if err != nil {
		return nil, err
	}
	for i, reply := range retryReplies {
		replies[retries[i].Index] = reply
	}
	return replies, nil
}

// equalShares divides the byte limit of a pipeline among n scripts.
func equalShares(n int) []Share {
	shares := make([]Share, n)
	for i := range shares {
		shares[i] = Share{
			Index:        i,
			Bytes:        min(MaxScriptBytes, maxRoundBytes/n),
			hasHardLimit: i > 0,
		}
	}
	return shares
}

// retryShares returns larger shares for the scripts that exceeded theirs. The first such script is always retried, and the
// others only if they fit in the same pipeline.
func retryShares(replies []any) []Share {
	const maxHardLimit = hardLimitFactor * MaxScriptBytes

	var retries []Share
	bytesLeft := maxRoundBytes
	for i, reply := range replies {
		if !IsOverShare(reply) {
			continue
		}
		needed := bytesNeeded(reply)
		isFirst := len(retries) == 0
		fits := needed <= bytesLeft && needed <= maxHardLimit
		if isFirst || fits {
			retries = append(retries, Share{
				Index:        i,
				Bytes:        min(MaxScriptBytes, needed),
				hasHardLimit: !isFirst,
			})
			bytesLeft -= needed
		}
	}
	return retries
}

func totalBytesNeeded(replies []any) int {
	total := 0
	for _, reply := range replies {
		total += bytesNeeded(reply)
	}
	return total
}

// bytesNeeded returns the byte count that a script reports, either as its whole reply or as the last element.
func bytesNeeded(reply any) int {
	if list, _ := reply.([]any); len(list) > 0 {
		reply = list[len(list)-1]
	}
	needed, _ := reply.(int64)
	return int(needed)
}

// adjustWidth sizes the next pipeline, up to maxWidth, from the replies to the last one.
func (b *Budget) adjustWidth(replyCount, replyBytes, maxWidth int) {
	// Aim to fill half of the limit, which makes each share twice the mean reply size. For example, replies
	// of 4 KiB give a width of 64, and shares of 8 KiB.
	const targetBytes = maxRoundBytes / 2
	idealWidth := replyCount * targetBytes / max(1, replyBytes)

	// Grow in steps, but don't shrink just because the last pipeline had few requests to send.
	growthLimit := max(b.Width(), maxWidthGrowth*replyCount)

	width := max(1, min(idealWidth, growthLimit, maxWidth))
	b.width.Store(int32(width))
}
