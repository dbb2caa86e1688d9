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

var (
	_           = flag.String("client", "franz-go", "ignored")
	bootstrap   = flag.String("bootstrap", "", "HOST:PORT")
	mode        = flag.String("mode", "produce", "produce or consume")
	topic       = flag.String("topic", "bench", "an existing topic")
	partitions  = flag.Int("partitions", 16, "the topic's partitions")
	records     = flag.Int("records", 1_000_000, "the number of records")
	recordBytes = flag.Int("record-bytes", 100, "the size of each value")
	codec       = flag.String("codec", "none", "none or zstd")
	settings    = flag.String("settings", "", "NAME=VALUE,..: options of kgo, or GOGC")
)

func main() {
	flag.Parse()
	options := append(tuning(), kgo.SeedBrokers(*bootstrap))
	switch *mode {
	case "produce":
		produce(options)
	case "consume":
		measure(func() { consume(options) })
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
func produce(options []kgo.Opt) {
	compression, known := map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "zstd": kgo.ZstdCompression()}[*codec]
	if !known {
		log.Fatalf("unknown codec %q", *codec)
	}
	client, err := kgo.NewClient(append(options, kgo.ProducerBatchCompression(compression))...)
	check(err)
	values := values()
	delivered := func(_ *kgo.Record, err error) { check(err) }
	measure(func() {
		for number := range *records {
			client.Produce(context.Background(), &kgo.Record{Topic: *topic, Value: values[number%len(values)]}, delivered)
		}
		check(client.Flush(context.Background()))
	})
}

func consume(options []kgo.Opt) {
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
			bytes += len(record.Value)
		})
	}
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
