package source

import (
	"cmp"
	"sync"
)

// MaxInFlight is how many remote keys are requested at the same time without a pipeline.
const MaxInFlight = 32

// MapConcurrently calls ask for each key, up to MaxInFlight concurrently, and returns the results in order.
func MapConcurrently[K, T any](keys []K, ask func(key K) (T, error)) ([]T, error) {
	answers := make([]T, len(keys))
	errs := make([]error, len(keys))
	for first := 0; first < len(keys); first += MaxInFlight {
		var requests sync.WaitGroup
		end := min(first+MaxInFlight, len(keys))
		for i := first; i < end; i++ {
			requests.Go(func() { answers[i], errs[i] = ask(keys[i]) })
		}
		requests.Wait()
		if err := cmp.Or(errs[first:end]...); err != nil {
			return nil, err
		}
	}
	return answers, nil
}
