// Go's clients for clients.py, which describes the arguments.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"

	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()
var checks = map[string]func(url, prefix string){"go-redis": checkGoRedis}

func must[T any](value T, err error) T {
	same(err, nil)
	return value
}

func same[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("found %v, expected %v", found, expected))
	}
}

func checkGoRedis(url, key string) {
	client := redis.NewClient(must(redis.ParseURL(url)))
	must(client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
		for range 500 {
			pipe.Incr(ctx, key)
		}
		return nil
	}))
	same(client.Watch(ctx, func(tx *redis.Tx) error {
		must(client.Incr(ctx, key).Result())
		_, err := tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Del(ctx, key).Err() })
		return err
	}, key), error(redis.TxFailedErr))
	script := redis.NewScript("return redis.call('incrby', KEYS[1], ARGV[1]) -- " + key)
	same(must(script.Run(ctx, client, []string{key}, 9).Int()), 510)

	ranks := []redis.Z{{Score: 1.5, Member: "a"}, {Score: 2, Member: "b"}}
	must(client.ZAdd(ctx, key+":ranks", ranks...).Result())
	same(must(client.ZRangeWithScores(ctx, key+":ranks", 0, -1).Result()), ranks)

	subscription := client.Subscribe(ctx, key)
	must(subscription.Receive(ctx))
	same(must(client.Publish(ctx, key, "news").Result()), 1)
	same(must(subscription.ReceiveMessage(ctx)).Payload, "news")
	same(must(client.Command(ctx).Result())["get"].ReadOnly, true)
}

func main() {
	checks[os.Args[1]](os.Getenv("REDIS_URL"), os.Getenv("PREFIX"))
}
