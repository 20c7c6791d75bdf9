// franz-go's consumers for consumers.py, which describes the arguments and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func main() {
	go consume(0, os.Args[1], os.Args[2])
	consume(1, os.Args[1], os.Args[2])
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func consume(number int, topic, group string) {
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("KAFKA_SSL_CA_LOCATION"))))
	certificate := must(tls.LoadX509KeyPair(os.Getenv("ETCDCTL_CERT"), os.Getenv("ETCDCTL_KEY")))
	login := scram.Auth{User: os.Getenv("KAFKA_SASL_USERNAME"), Pass: os.Getenv("KAFKA_SASL_PASSWORD")}
	client := must(kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",")...),
		kgo.DialTLSConfig(&tls.Config{RootCAs: authorities, Certificates: []tls.Certificate{certificate}}),
		kgo.SASL(login.AsSha512Mechanism()),
		kgo.ConsumeTopics(topic),
		kgo.ConsumerGroup(group),
		kgo.ServerSideBalancer(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
			for _, partition := range assigned[topic] {
				fmt.Println(number, partition)
			}
		}),
	))
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(_ string, partition int32, err error) { log.Println("franz-go:", partition, err) })
		fetches.EachRecord(func(it *kgo.Record) { fmt.Println(number, it.Partition, it.Offset, string(it.Value)) })
		client.AllowRebalance()
	}
}
