// A share consumer that behaves as mod.rs describes.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ConsumeTopics(os.Args[2]),
		kgo.ShareGroup(os.Args[3]),
		kgo.ShareMaxRecords(20),
		kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(200*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) }),
	)
	check(err)
	ctx := context.Background()
	for {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		var finished []string
		fetches.EachRecord(func(record *kgo.Record) {
			value, count := string(record.Value), record.DeliveryCount()
			fmt.Println("got", value, count)
			switch {
			case strings.HasPrefix(value, "poison"), strings.HasPrefix(value, "flaky") && count == 1:
				record.Ack(kgo.AckRelease)
				return
			case strings.HasPrefix(value, "bad"):
				record.Ack(kgo.AckReject)
			default:
				record.Ack(kgo.AckAccept)
			}
			finished = append(finished, value)
		})
		check(client.FlushAcks(ctx))
		for _, value := range finished {
			fmt.Println("done", value)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
