// Go's clients for resharding.py, which describes the variables.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

func init() {
	checks["sharded"] = func(string, string) {
		nodes := func() []string { return strings.Split(os.Getenv("NODES"), ",") }
		tags := strings.Split(os.Getenv("TAGS"), ",")

		plain := redis.NewClusterClient(&redis.ClusterOptions{Addrs: nodes()})
		go count("go-redis", tags, func(ctx context.Context, key string) (int64, error) {
			return plain.Incr(ctx, key).Result()
		})

		other := must(rueidis.NewClient(rueidis.ClientOption{InitAddress: nodes()}))
		same(other.Mode(), rueidis.ClientModeCluster)
		go count("rueidis", tags, func(ctx context.Context, key string) (int64, error) {
			return other.Do(ctx, other.B().Incr().Key(key).Build()).AsInt64()
		})

		probe := redis.NewClusterClient(&redis.ClusterOptions{
			Addrs: nodes(), MaxRedirects: 100, MinRetryBackoff: time.Millisecond, MaxRetryBackoff: time.Millisecond,
		})
		count("probe", tags[:1], func(ctx context.Context, key string) (int64, error) {
			pipeline := probe.Pipeline()
			first := pipeline.Incr(ctx, key)
			for _, tag := range tags[1:] {
				pipeline.Incr(ctx, "{"+tag+"}probe")
			}
			_, err := pipeline.Exec(ctx)
			return first.Val(), err
		})
	}
}

func count(setup string, tags []string, increment func(context.Context, string) (int64, error)) {
	for at := 0; ; at = (at + 1) % len(tags) {
		bounded, cancel := context.WithTimeout(ctx, 10*time.Second)
		begun := time.Now()
		value, err := increment(bounded, "{"+tags[at]+"}"+setup)
		cancel()
		if err != nil {
			log.Println(setup, err)
			value = 0
		}
		fmt.Println(setup, tags[at], value, time.Since(begun).Microseconds())
		time.Sleep(5 * time.Millisecond)
	}
}
