// Go's clients for sentinel.py, which describes the variables.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var masterName = os.Getenv("MASTER_NAME")
var user = os.Getenv("REDIS_USER")
var password = os.Getenv("REDIS_PASSWORD")

func init() {
	checks["failover"] = func(string, string) {
		go runRueidis("rueidis", nil)
		go runRueidis("rueidis-replicas", func(command rueidis.Completed) bool { return command.IsReadOnly() })
		runGoRedis("go-redis")
	}
}

func sentinels() []string {
	return strings.Split(os.Getenv("SENTINELS"), ",")
}

func repeat(setup string, request func(context.Context) error) {
	for ; ; time.Sleep(200 * time.Millisecond) {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		if err := request(bounded); err != nil {
			log.Println(setup, err)
		} else {
			fmt.Println(setup)
		}
		cancel()
	}
}

// go-redis gives up a hung sentinel only if all its attempts there end within DialTimeout.
func runGoRedis(setup string) {
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: time.Second / 2}}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: masterName, SentinelAddrs: sentinels(), Dialer: dialer.DialContext,
		Username: user, Password: password, SentinelUsername: user, SentinelPassword: password,
		ReadTimeout: time.Second / 2, MaxRetries: -1, DialerRetries: 1,
	})
	repeat(setup, func(ctx context.Context) error { return client.Incr(ctx, setup).Err() })
}

func runRueidis(setup string, sendToReplicas func(rueidis.Completed) bool) {
	dialer := net.Dialer{Timeout: time.Second, KeepAlive: time.Second / 2}
	options := rueidis.ClientOption{
		InitAddress: sentinels(), SendToReplicas: sendToReplicas, ConnWriteTimeout: time.Second,
		Username: user, Password: password, TLSConfig: &tls.Config{}, Dialer: dialer,
		Sentinel: rueidis.SentinelOption{
			MasterSet: masterName, Username: user, Password: password, TLSConfig: &tls.Config{}, Dialer: dialer,
		},
	}
	client, err := rueidis.NewClient(options)
	for ; err != nil; client, err = rueidis.NewClient(options) {
		log.Println(setup, err)
		time.Sleep(time.Second)
	}
	repeat(setup, func(ctx context.Context) error {
		written := client.Do(ctx, client.B().Incr().Key(setup).Build())
		return errors.Join(written.Error(), client.Do(ctx, client.B().Get().Key(setup).Build()).Error())
	})
}
