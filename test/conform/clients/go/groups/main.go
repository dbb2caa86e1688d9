// franz-go in a group of the protocol that the argument names: "consumer" (KIP-848) or "share" (KIP-932).
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"reflect"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const partitions = 4

var (
	topic = os.Getenv("PREFIX") + "topic"
	group = os.Getenv("PREFIX") + "group"
)

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	admin := client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: partitions, ReplicationFactor: 1}}
	created, err := create.RequestWith(ctx, admin)
	must(err)
	must(kerr.ErrorForCode(created.Topics[0].ErrorCode))
	map[string]func(context.Context, *kgo.Client){"consumer": consumerGroup, "share": shareGroup}[os.Args[1]](ctx, admin)
}

// A second member takes partitions from the first, and resumes at its committed offsets.
func consumerGroup(ctx context.Context, admin *kgo.Client) {
	assigned := make(chan struct{}, partitions)
	member := func() *kgo.Client {
		return client(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(),
			kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.DisableAutoCommit(), kgo.FetchMaxWait(100*time.Millisecond),
			kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, added map[string][]int32) {
				for range added[topic] {
					assigned <- struct{}{}
				}
			}))
	}
	round := func(value string, moved int, members ...*kgo.Client) {
		for range moved {
			select {
			case <-assigned:
			case <-ctx.Done():
				log.Fatal("timed out waiting for an assignment")
			}
		}
		requireType(ctx, admin, "consumer")
		for partition := range int32(partitions) {
			produce(ctx, admin, partition, value)
		}
		for _, one := range members {
			for received := 0; received < partitions/len(members); {
				for _, record := range poll(ctx, one) {
					requireEqual(string(record.Value), value, "the value")
					received++
				}
			}
			must(one.CommitUncommittedOffsets(ctx))
		}
	}
	first := member()
	round("one member", partitions, first)
	second := member()
	round("two members", partitions/2, first, second)
	first.Close()
	round("the remaining member", partitions/2, second)
	second.Close()
}

// Released records return with a higher delivery count; accepted and rejected ones do not.
func shareGroup(ctx context.Context, admin *kgo.Client) {
	alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}
	altered, err := alter.RequestWith(ctx, admin)
	must(err)
	must(kerr.ErrorForCode(altered.Resources[0].ErrorCode))

	member := client(kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { must(results.Error()) }))
	plans := map[string][]kgo.AckStatus{
		"accept": {kgo.AckAccept}, "retry": {kgo.AckRelease, kgo.AckAccept}, "reject": {kgo.AckReject}, "last": {kgo.AckAccept},
	}
	for _, values := range [][]string{{"accept", "retry", "reject"}, {"last"}} {
		counts, due := map[string]int{}, 0
		for partition := range int32(partitions) {
			for _, value := range values {
				produce(ctx, admin, partition, value)
				due += len(plans[value])
			}
		}
		for due > 0 {
			for _, record := range poll(ctx, member) {
				plan, name := plans[string(record.Value)], string(record.Value)+"@"+strconv.Itoa(int(record.Partition))
				counts[name]++
				requireEqual(int(record.DeliveryCount()), counts[name], "the delivery count of "+name)
				requireEqual(counts[name] <= len(plan), true, "whether "+name+" was due")
				record.Ack(plan[counts[name]-1])
				due--
			}
			must(member.FlushAcks(ctx))
		}
	}
	requireType(ctx, admin, "share")
	member.Close()
}

// Without broker support franz-go silently falls back to the classic protocol.
func requireType(ctx context.Context, admin *kgo.Client, groupType string) {
	list := kmsg.NewPtrListGroupsRequest()
	listed, err := list.RequestWith(ctx, admin)
	must(err)
	found := ""
	for _, one := range listed.Groups {
		if one.Group == group {
			found = one.GroupType
		}
	}
	requireEqual(found, groupType, "the group's type")
}

func client(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(os.Getenv("BOOTSTRAP")), kgo.MetadataMinAge(100*time.Millisecond))...)
	must(err)
	return client
}

func produce(ctx context.Context, producer *kgo.Client, partition int32, value string) {
	must(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}).FirstErr())
}

func poll(ctx context.Context, consumer *kgo.Client) []*kgo.Record {
	fetches := consumer.PollFetches(ctx)
	must(fetches.Err())
	return fetches.Records()
}

func requireEqual(actual, expected any, what string) {
	if !reflect.DeepEqual(actual, expected) {
		must(fmt.Errorf("%s: expected %v, found %v", what, expected, actual))
	}
}

func must(err error) {
	if err != nil {
		log.Panic(err)
	}
}
