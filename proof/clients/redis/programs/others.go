// The checks of rueidis and asynq. CI builds client.go alone, since these two take long to compile.
package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/rueidis"
)

func init() {
	checks["rueidis"] = checkRueidis
	checks["asynq"] = checkAsynq
}

func until(what string, isDone func() bool) {
	for begun := time.Now(); !isDone(); time.Sleep(20 * time.Millisecond) {
		if time.Since(begun) > time.Minute {
			panic("timed out waiting for " + what)
		}
	}
}

func checkRueidis(url, key string) {
	reader := must(rueidis.NewClient(rueidis.MustParseURL(url)))
	writer := must(rueidis.NewClient(rueidis.MustParseURL(url)))
	read := func() rueidis.RedisResult { return reader.DoCache(ctx, reader.B().Get().Key(key).Cache(), time.Hour) }
	for _, value := range []string{"first", "second", "third"} {
		same(writer.Do(ctx, writer.B().Set().Key(key).Value(value).Build()).Error(), nil)
		until("the invalidation", func() bool { return must(read().ToString()) == value })
		until("a hit in the client's cache", func() bool { return read().IsCacheHit() })
	}
	same(writer.Do(ctx, writer.B().Del().Key(key).Build()).Error(), nil)
	until("the deletion", func() bool { return rueidis.IsRedisNil(read().Error()) })
}

func checkAsynq(url, queue string) {
	address := must(asynq.ParseRedisURI(url))
	client := asynq.NewClient(address)
	enqueue := func(kind string, option asynq.Option) error {
		_, err := client.Enqueue(asynq.NewTask(kind, nil), asynq.Queue(queue), asynq.Retention(time.Hour), option)
		return err
	}
	same(enqueue("unique", asynq.Unique(time.Hour)), nil)
	same(errors.Is(enqueue("unique", asynq.Unique(time.Hour)), asynq.ErrDuplicateTask), true)
	same(enqueue("later", asynq.ProcessIn(time.Second)), nil)
	same(enqueue("failing", asynq.MaxRetry(1)), nil)

	var calls atomic.Int32
	server := asynq.NewServer(address, asynq.Config{
		Queues:                   map[string]int{queue: 1},
		DelayedTaskCheckInterval: 100 * time.Millisecond,
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
	})
	same(server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
		calls.Add(1)
		if task.Type() == "failing" {
			return errors.New("on purpose")
		}
		return nil
	})), nil)
	inspector := asynq.NewInspector(address)
	until("the tasks", func() bool {
		info := must(inspector.GetQueueInfo(queue))
		return info.Completed == 2 && info.Archived == 1
	})
	server.Shutdown()
	same(calls.Load(), 4)
}
