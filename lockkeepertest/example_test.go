package lockkeepertest_test

import (
	"context"
	"fmt"
	"log"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// Code that writes through a producer needs no Redis in its tests. A script reads what it has written.
func ExampleMemory_producer() {
	ctx, memory := context.Background(), lockkeepertest.NewMemory()
	players, err := flush.NewProducer(memory, "", "players")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := players.Do(ctx, "player:7", "HINCRBY", "points", "10"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(memory.Eval(ctx, "return redis.call('HGETALL', KEYS[1])", []string{"player:7"}, nil))
	// Output: [points 10] <nil>
}
