// franz-go and sarama for clients.py, which describes the arguments after the client's name.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	programs := map[string]func([]string, string, string){
		"franz-go produce": produceFranz, "franz-go consume": consumeFranz,
		"sarama produce": produceSarama, "sarama consume": consumeSarama,
	}
	programs[os.Args[1]+" "+os.Args[2]](strings.Split(os.Args[3], ","), os.Args[4], os.Args[5])
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func records(yield func(key, value string) bool) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), "\t")
		if !yield(key, value) {
			return
		}
	}
}

func untilEndOfInput() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		_, err := io.ReadAll(os.Stdin)
		check(err)
	}()
	return ctx
}

func produceFranz(brokers []string, topic, codec string) {
	options := []kgo.Opt{kgo.SeedBrokers(brokers...), kgo.DefaultProduceTopic(topic)}
	codecs := map[string]kgo.CompressionCodec{
		"gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}
	if chosen, ok := codecs[codec]; ok {
		options = append(options, kgo.ProducerBatchCompression(chosen))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	defer client.Close()
	for key, value := range records {
		client.Produce(context.Background(), kgo.KeyStringRecord(key, value), func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
}

func consumeFranz(brokers []string, topic, name string) {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic))
	check(err)
	defer client.Close()
	for ctx := untilEndOfInput(); ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		fetches.EachRecord(func(record *kgo.Record) { fmt.Printf("%s\t%s\t%s\n", name, record.Key, record.Value) })
		if ctx.Err() == nil {
			check(fetches.Err())
		}
	}
}

func produceSarama(brokers []string, topic, codec string) {
	config := sarama.NewConfig()
	check(config.Producer.Compression.UnmarshalText([]byte(codec)))
	producer, err := sarama.NewAsyncProducer(brokers, config)
	check(err)
	go func() {
		defer producer.AsyncClose()
		for key, value := range records {
			producer.Input() <- &sarama.ProducerMessage{
				Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value),
			}
		}
	}()
	for err := range producer.Errors() {
		check(err)
	}
}

type printer struct{ name string }

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Printf("%s\t%s\t%s\n", p.name, record.Key, record.Value)
		session.MarkMessage(record, "")
	}
	return nil
}

func consumeSarama(brokers []string, topic, name string) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(brokers, topic, config)
	check(err)
	for ctx := untilEndOfInput(); ctx.Err() == nil; {
		if err := group.Consume(ctx, []string{topic}, printer{name}); ctx.Err() == nil {
			check(err)
		}
	}
	check(group.Close())
}
