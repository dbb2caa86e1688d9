package main

import (
	"bytes"
	_ "embed"
	"encoding/binary"
	"fmt"
	"log"

	"github.com/twmb/avro"
)

//go:embed order.avsc
var orderSchema string

// The same as `Order` in the Rust binary.
type order struct {
	ID       int64   `avro:"id"`
	Customer string  `avro:"customer"`
	Amount   float64 `avro:"amount"`
	Items    int32   `avro:"items"`
	Note     string  `avro:"note"`
}

// That of Confluent's wire format.
func prefix() []byte {
	return binary.BigEndian.AppendUint32([]byte{0}, uint32(*schemaID))
}

func orderEncoder() func(number int) []byte {
	schema, prefix := avro.MustParse(orderSchema), prefix()
	var orders []order
	for number, note := range values() {
		customer := fmt.Sprintf("customer-%d", number)
		orders = append(orders, order{int64(number) * 1_000_003, customer, float64(number) / 4, int32(number % 10), string(note)})
	}
	return func(number int) []byte {
		// The client keeps the value until it is delivered.
		value, err := schema.AppendEncode(append(make([]byte, 0, *recordBytes+48), prefix...), &orders[number%len(orders)])
		check(err)
		return value
	}
}

// The result returns the size of an order's note.
func orderDecoder() func(value []byte) int {
	schema, prefix := avro.MustParse(orderSchema), prefix()
	return func(value []byte) int {
		body, hasPrefix := bytes.CutPrefix(value, prefix)
		if !hasPrefix {
			log.Fatal("a record has another schema id")
		}
		var decoded order
		_, err := schema.Decode(body, &decoded)
		check(err)
		return len(decoded.Note)
	}
}
