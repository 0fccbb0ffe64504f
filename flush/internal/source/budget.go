package source

import (
	"cmp"
	"strconv"
	"sync/atomic"
)

// One script stops reading when it has enough bytes. The scripts of a pipeline can't tell each other how much they have
// read, and each returns at least one value, of any size. So each gets a share of the pipeline's bytes. If it would
// exceed twice its share, it changes nothing, and returns only the number of bytes that it needs.

const (
	// maxRoundBytes is what the scripts of one pipeline share.
	maxRoundBytes = 512 << 10

	// firstWidth is how many scripts share a pipeline while nothing is known about the sizes of their values.
	firstWidth = 16
)

// A Budget limits the bytes that pipelines of one kind return, and learns how many scripts fit into one. The zero value
// is ready, and is safe for concurrent use.
type Budget struct{ width int32 }

// Width returns how many scripts the next pipeline should have at most.
func (b *Budget) Width() int { return cmp.Or(int(atomic.LoadInt32(&b.width)), firstWidth) }

// noteRound learns from a pipeline of n requests, which needed so many bytes. The next one has at most maxWidth.
func (b *Budget) noteRound(n, bytes, maxWidth int) {
	fitting := n * (maxRoundBytes / 2) / max(1, bytes) // so a share is twice the mean
	atomic.StoreInt32(&b.width, int32(max(1, min(fitting, max(b.Width(), 4*n), maxWidth))))
}

// A Share is the part of a budget for one script.
type Share struct {
	Index int // among the scripts of Budget.Send
	Bytes int // after these, the script reads no more

	isFirst bool // its last value may have any size, so that each pipeline makes progress
}

// Argument returns the bytes for the script, followed by those that it may not exceed.
func (s Share) Argument() string {
	if s.isFirst {
		return strconv.Itoa(s.Bytes)
	}
	return strconv.Itoa(s.Bytes) + " " + strconv.Itoa(2*s.Bytes)
}

// IsOverShare reports whether a script has done nothing, because it needs more than its share.
func IsOverShare(reply any) bool {
	_, isNumber := reply.(int64)
	return isNumber
}

// Send lets send run n scripts with equal shares, and then once more those that need larger ones, as far as a second
// pipeline holds them. It returns the last reply of each. The replies have at most 4 × maxRoundBytes, and two values of
// any size. Each reply of a script ends with the bytes that it has counted.
func (b *Budget) Send(n int, send func([]Share) ([]any, error)) ([]any, error) {
	shares := make([]Share, n)
	for i := range shares {
		shares[i] = Share{Index: i, Bytes: min(MaxScriptBytes, maxRoundBytes/n), isFirst: i == 0}
	}
	replies, err := send(shares)
	if err != nil {
		return nil, err
	}
	var larger []Share
	wanted, left := 0, maxRoundBytes
	for i, reply := range replies {
		needed, isOver := reply.(int64)
		if list, _ := reply.([]any); len(list) > 0 {
			needed, _ = list[len(list)-1].(int64)
		}
		wanted += int(needed)
		if isOver && (larger == nil || int(needed) <= min(left, 2*MaxScriptBytes)) {
			larger = append(larger, Share{Index: i, Bytes: min(MaxScriptBytes, int(needed)), isFirst: larger == nil})
			left -= int(needed)
		}
	}
	b.noteRound(n, wanted, maxLongScripts)
	if larger == nil {
		return replies, nil
	}
	second, err := send(larger)
	for i := range second {
		replies[larger[i].Index] = second[i]
	}
	return replies, err
}
