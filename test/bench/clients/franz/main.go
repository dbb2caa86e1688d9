// Runs one workload of the client comparison with franz-go. Options and output match those of the Rust binary.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const commitInterval = 100 * time.Millisecond

var (
	_           = flag.String("client", "franz-go", "ignored")
	bootstrap   = flag.String("bootstrap", "", "HOST:PORT")
	mode        = flag.String("mode", "produce", "produce, consume, produce-avro, consume-avro, process or exactly-once")
	topic       = flag.String("topic", "bench", "an existing topic")
	name        = flag.String("name", "bench-output", "the group, transactional id and output topic")
	partitions  = flag.Int("partitions", 16, "the topic's partitions")
	records     = flag.Int("records", 1_000_000, "the number of records")
	recordBytes = flag.Int("record-bytes", 100, "the size of each value")
	codec       = flag.String("codec", "none", "none, lz4 or zstd")
	_           = flag.String("registry", "", "ignored")
	schemaID    = flag.Int("schema-id", 1, "the id of order.avsc")
	settings    = flag.String("settings", "", "NAME=VALUE,..: options of kgo, or GOGC")
)

func main() {
	flag.Parse()
	options := append(tuning(), kgo.SeedBrokers(*bootstrap))
	switch *mode {
	case "produce":
		values := values()
		produce(options, func(number int) []byte { return values[number%len(values)] })
	case "consume":
		measure(func() { consume(options, func(value []byte) int { return len(value) }) })
	case "produce-avro":
		produce(options, orderEncoder())
	case "consume-avro":
		measure(func() { consume(options, orderDecoder()) })
	case "process":
		process(options)
	case "exactly-once":
		exactlyOnce(options)
	default:
		log.Fatalf("unknown mode %q", *mode)
	}
}

func tuning() (options []kgo.Opt) {
	for setting := range strings.FieldsFuncSeq(*settings, func(r rune) bool { return r == ',' }) {
		name, text, _ := strings.Cut(setting, "=")
		value, err := strconv.Atoi(text)
		check(err)
		switch name {
		case "linger.ms":
			options = append(options, kgo.ProducerLinger(time.Duration(value)*time.Millisecond))
		case "batch.size":
			options = append(options, kgo.ProducerBatchMaxBytes(int32(value)))
		case "MaxBufferedRecords":
			options = append(options, kgo.MaxBufferedRecords(value))
		case "UniformBytesPartitioner":
			options = append(options, kgo.RecordPartitioner(kgo.UniformBytesPartitioner(value, true, true, nil)))
		case "FetchMaxBytes":
			options = append(options, kgo.FetchMaxBytes(int32(value)))
		case "GOGC":
			debug.SetGCPercent(value)
		default:
			log.Fatalf("unknown setting %q", name)
		}
	}
	return options
}

// The client is idempotent and uses acks=all by default.
func produce(options []kgo.Opt, value func(number int) []byte) {
	compression, known := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression()}[*codec]
	if !known {
		log.Fatalf("unknown codec %q", *codec)
	}
	client, err := kgo.NewClient(append(options, kgo.ProducerBatchCompression(compression))...)
	check(err)
	delivered := func(_ *kgo.Record, err error) { check(err) }
	measure(func() {
		for number := range *records {
			client.Produce(context.Background(), &kgo.Record{Topic: *topic, Value: value(number)}, delivered)
		}
		check(client.Flush(context.Background()))
	})
}

func consume(options []kgo.Opt, size func(value []byte) int) {
	offsets := map[int32]kgo.Offset{}
	for partition := range int32(*partitions) {
		offsets[partition] = kgo.NewOffset().At(0)
	}
	client, err := kgo.NewClient(append(options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: offsets}))...)
	check(err)
	seen, bytes := 0, 0
	for seen < *records {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			seen++
			bytes += size(record.Value)
		})
	}
	checkBytes(bytes)
}

// The client has no concurrent processing, so this is its serial at-least-once loop.
func process(options []kgo.Opt) {
	client, err := kgo.NewClient(append(options, kgo.ConsumerGroup(*name), kgo.ConsumeTopics(*topic))...)
	check(err)
	eachPoll(client, func(_ kgo.Fetches, isLast bool) {
		if isLast {
			check(client.CommitUncommittedOffsets(context.Background()))
		}
	})
}

func exactlyOnce(options []kgo.Opt) {
	session, err := kgo.NewGroupTransactSession(append(options,
		kgo.ConsumerGroup(*name), kgo.ConsumeTopics(*topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.TransactionalID(*name), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	check(err)
	delivered := func(_ *kgo.Record, err error) { check(err) }
	var began time.Time
	eachPoll(session.Client(), func(fetches kgo.Fetches, isLast bool) {
		if began.IsZero() {
			check(session.Begin())
			began = time.Now()
		}
		fetches.EachRecord(func(record *kgo.Record) {
			session.Produce(context.Background(), &kgo.Record{Topic: *name, Key: record.Key, Value: record.Value}, delivered)
		})
		if isLast || time.Since(began) >= commitInterval {
			committed, err := session.End(context.Background(), kgo.TryCommit)
			check(err)
			if !committed {
				log.Fatal("the transaction was aborted")
			}
			began = time.Time{}
		}
	})
}

// Measures from the first records, which follow the rebalance.
func eachPoll(client *kgo.Client, handle func(fetches kgo.Fetches, isLast bool)) {
	fetches, seen, bytes := client.PollFetches(context.Background()), 0, 0
	measure(func() {
		for {
			check(fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) {
				seen++
				bytes += len(record.Value)
			})
			handle(fetches, seen >= *records)
			if seen >= *records {
				return
			}
			fetches = client.PollFetches(context.Background())
		}
	})
	checkBytes(bytes)
}

func checkBytes(bytes int) {
	if expected := *records * *recordBytes; bytes != expected {
		log.Fatalf("received %d bytes, expected %d", bytes, expected)
	}
}

// The same values as `Load::values` in the Rust binary.
func values() [][]byte {
	words := strings.Fields(`river bridge castle stone charles water mill island
		order payment customer status created updated amount currency`)
	state := uint64(0x9e37_79b9_7f4a_7c15)
	values := make([][]byte, 1024)
	for index := range values {
		var value []byte
		for len(value) < *recordBytes {
			state ^= state << 13
			state ^= state >> 7
			state ^= state << 17
			value = fmt.Appendf(value, "%s=%x ", words[state>>60], state&0xff_ffff)
		}
		values[index] = value[:*recordBytes]
	}
	return values
}

func measure(work func()) {
	cpu, start := cpuSeconds(), time.Now()
	work()
	seconds, gigabytes := time.Since(start).Seconds(), float64(*records)*float64(*recordBytes)/1e9
	fmt.Printf("{\"records_per_s\": %.0f, \"cpu_s_per_gb\": %.3f}\n", float64(*records)/seconds, (cpuSeconds()-cpu)/gigabytes)
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
