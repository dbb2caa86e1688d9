// franz-go's schema registry client: records under an evolving schema, then its administrative calls.
// Each change goes to one node, and its effect is read from another.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

var (
	ctx                  = context.Background()
	topic                = os.Getenv("TOPIC")
	first, second, third = registry(0), registry(1), registry(2)
	withDeleted          = sr.WithParams(ctx, sr.ShowDeleted)
)

type order struct {
	Item     string `json:"item"`
	Quantity int    `json:"quantity,omitempty"`
}

func main() {
	records()
	listings()
	references()
	compatibility()
	modes()
	contexts()
	deletion()
}

func records() {
	subject := topic + "-value"
	schema := func(added string) sr.Schema {
		text := `{"type":"object","properties":{"item":{"type":"string"}%s},"additionalProperties":false}`
		return sr.Schema{Type: sr.TypeJSON, Schema: fmt.Sprintf(text, added)}
	}
	versions := []sr.Schema{schema(""), schema(`,"quantity":{"type":"integer"}`)}
	orders := []order{{Item: "tea"}, {Item: "káva", Quantity: 2}}
	brokers := kgo.SeedBrokers(strings.Split(os.Getenv("BOOTSTRAP"), ",")...)
	client := must(kgo.NewClient(brokers, kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic)))
	defer client.Close()
	for index, node := range []*sr.Client{first, second} {
		created := must(node.CreateSchema(ctx, subject, versions[index]))
		equal(created.Version, index+1)
		var serde sr.Serde
		serde.Register(created.ID, order{}, sr.EncodeFn(json.Marshal))
		must(client.ProduceSync(ctx, kgo.SliceRecord(serde.MustEncode(orders[index]))).First())
	}
	_, err := first.CreateSchema(ctx, subject, schema(`,"quantity":{"type":"string"}`))
	equal(response(err).StatusCode, 409)
	equal(response(err).SchemaError(), sr.ErrIncompatibleSchema)
	equal(must(third.SubjectVersions(ctx, subject)), []int{1, 2})

	var read []order
	for len(read) < len(orders) {
		fetches := client.PollFetches(ctx)
		equal(fetches.Err(), nil)
		for _, record := range fetches.Records() {
			var serde sr.Serde
			id, _, err := serde.DecodeID(record.Value)
			equal(err, nil)
			equal(must(third.SchemaByID(ctx, id)), versions[len(read)])
			serde.Register(id, order{}, sr.DecodeFn(json.Unmarshal))
			read = append(read, *must(serde.DecodeNew(record.Value)).(*order))
		}
	}
	equal(read, orders)
}

func listings() {
	equal(must(third.SupportedTypes(ctx)), []sr.SchemaType{sr.TypeAvro, sr.TypeProtobuf, sr.TypeJSON})
	// The slash must be escaped in paths.
	a, b := "list/a", "list/b"
	old := must(first.CreateSchema(ctx, a, avro("Listed")))
	latest := must(second.CreateSchema(ctx, a, avro("Listed", optional)))
	shared := must(second.CreateSchema(ctx, b, avro("Listed")))
	equal(shared.ID, old.ID)

	listed := sr.WithParams(ctx, sr.SubjectPrefix("list/"))
	equal(must(third.Subjects(listed)), []string{a, b})
	equal(must(third.AllSchemas(listed)), []sr.SubjectSchema{old, latest, shared})
	equal(must(third.AllSchemas(sr.WithParams(listed, sr.LatestOnly))), []sr.SubjectSchema{latest, shared})
	equal(must(third.AllSchemas(sr.WithParams(listed, sr.Offset(1), sr.Limit(1)))), []sr.SubjectSchema{latest})
	equal(must(third.Schemas(ctx, a)), []sr.SubjectSchema{old, latest})
	equal(must(third.SchemaByVersion(ctx, a, -1)), latest)
	equal(must(third.LookupSchema(ctx, a, avro("Listed"))), old)
	equal(must(third.SchemaTextByID(ctx, old.ID)), avro("Listed").Schema)
	equal(must(third.SchemaTextByVersion(ctx, a, 1)), avro("Listed").Schema)
	equal(must(third.SubjectsByID(ctx, old.ID)), []string{a, b})
	equal(must(third.SchemaVersionsByID(ctx, latest.ID)), []sr.SubjectVersion{{Subject: a, Version: 2}})
	equal(must(third.SchemaByGUID(ctx, old.GUID)).Schema, old.Schema)
	equal(must(third.SchemaIDsByGUID(ctx, old.GUID)), []sr.ContextID{{Context: ".", ID: old.ID}})

	equal(refusal(third.SubjectVersions(ctx, "list/c")), sr.ErrSubjectNotFound)
	equal(refusal(third.SchemaByVersion(ctx, a, 3)), sr.ErrVersionNotFound)
	equal(refusal(third.LookupSchema(ctx, b, latest.Schema)), sr.ErrSchemaNotFound)
	equal(refusal(third.CreateSchema(ctx, a, sr.Schema{Schema: `{"type":"order"}`})), sr.ErrInvalidSchema)
}

func references() {
	unit := sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; message Unit { string name = 1; }`}
	must(first.CreateSchema(ctx, "unit", unit))
	weight := must(second.CreateSchema(ctx, "weight", sr.Schema{
		Type:       sr.TypeProtobuf,
		Schema:     `syntax = "proto3"; import "unit.proto"; message Weight { Unit unit = 1; }`,
		References: []sr.SchemaReference{{Name: "unit.proto", Subject: "unit", Version: 1}},
	}))
	equal(must(third.SchemaReferences(ctx, "unit", 1)), []sr.SubjectSchema{weight})
	equal(refusal(first.DeleteSubject(ctx, "unit", sr.SoftDelete)), sr.ErrReferenceExists)
}

func compatibility() {
	const subject = "levels"
	level := func(results []sr.CompatibilityResult) sr.CompatibilityLevel {
		return must(results[0].Level, results[0].Err)
	}
	must(first.CreateSchema(ctx, subject, avro("Level")))
	verdict := must(second.CheckCompatibility(sr.WithParams(ctx, sr.Verbose), subject, -1, avro("Level", required)))
	equal(!verdict.Is && strings.Contains(verdict.Messages[0], "customer"), true)
	equal(response(second.Compatibility(ctx, subject)[0].Err).SchemaError(), sr.ErrSubjectLevelCompatibilityNotConfigured)

	equal(level(first.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatForward}, subject)), sr.CompatForward)
	equal(level(second.Compatibility(ctx, subject)), sr.CompatForward)
	equal(must(third.CreateSchema(ctx, subject, avro("Level", required))).Version, 2)
	equal(level(first.ResetCompatibility(ctx, subject)), sr.CompatForward)

	inherited := sr.WithParams(ctx, sr.DefaultToGlobal)
	level(second.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatBackwardTransitive}))
	equal(level(third.Compatibility(inherited, subject)), sr.CompatBackwardTransitive)
	// It reads version 2, but not version 1.
	equal(must(third.CheckCompatibility(ctx, subject, 2, avro("Level", required, optional))).Is, true)
	equal(must(third.CheckCompatibility(ctx, subject, -2, avro("Level", required, optional))).Is, false)
	level(first.ResetCompatibility(ctx))
	equal(level(third.Compatibility(ctx)), sr.CompatBackward)
}

func modes() {
	const subject = "imported"
	mode := func(results []sr.ModeResult) sr.Mode { return must(results[0].Mode, results[0].Err) }
	equal(mode(third.Mode(ctx)), sr.ModeReadWrite)
	equal(refusal(second.CreateSchemaWithIDAndVersion(ctx, subject, avro("Imported"), 5000, 7)), sr.ErrOperationNotPermitted)

	equal(mode(first.SetMode(ctx, sr.ModeImport, subject)), sr.ModeImport)
	imported := must(second.CreateSchemaWithIDAndVersion(ctx, subject, avro("Imported"), 5000, 7))
	equal([]int{imported.ID, imported.Version}, []int{5000, 7})
	equal(must(third.CreateSchemaWithIDAndVersion(ctx, subject, avro("Imported"), 5000, 7)), imported)

	mode(first.SetMode(ctx, sr.ModeReadOnly, subject))
	equal(mode(second.Mode(ctx, subject)), sr.ModeReadOnly)
	equal(refusal(third.CreateSchema(ctx, subject, avro("Imported", optional))), sr.ErrOperationNotPermitted)
	equal(mode(first.ResetMode(ctx, subject)), sr.ModeReadOnly)
	next := must(second.CreateSchema(ctx, subject, avro("Imported", optional)))
	equal([]int{next.ID, next.Version}, []int{5001, 8})
}

func contexts() {
	const subject, qualified = "stage", ":.staging:stage"
	staging := sr.InContext(ctx, ".staging")
	must(first.CreateSchema(ctx, subject, avro("Production")))
	staged := must(first.CreateSchema(staging, subject, avro("Staged")))
	equal([]any{staged.Subject, staged.Version}, []any{qualified, 1})
	equal(must(second.Contexts(ctx)), []string{".", ".staging"})
	equal(must(second.Subjects(staging)), []string{qualified})
	equal(must(third.SchemaByID(staging, staged.ID)), avro("Staged"))
	equal(must(third.SchemaByVersion(ctx, qualified, -1)), staged)
	equal(must(third.SchemaByVersion(ctx, subject, -1)).Schema, avro("Production"))

	equal(response(first.DeleteContext(ctx, ".staging")).SchemaError(), sr.ErrContextNotEmpty)
	must(second.DeleteSubject(staging, subject, sr.SoftDelete))
	must(second.DeleteSubject(staging, subject, sr.HardDelete))
	equal(first.DeleteContext(ctx, ".staging"), nil)
	equal(must(third.Contexts(ctx)), []string{"."})
}

func deletion() {
	const subject = "deleted"
	old := must(first.CreateSchema(ctx, subject, avro("Deleted")))
	latest := must(first.CreateSchema(ctx, subject, avro("Deleted", optional)))
	equal(response(second.DeleteSchema(ctx, subject, 1, sr.HardDelete)).SchemaError(), sr.ErrSchemaVersionNotSoftDeleted)
	equal(second.DeleteSchema(ctx, subject, 1, sr.SoftDelete), nil)
	equal(must(third.SubjectVersions(ctx, subject)), []int{2})
	equal(must(third.SubjectVersions(withDeleted, subject)), []int{1, 2})
	equal(must(third.SchemaByID(ctx, old.ID)), old.Schema)
	equal(first.DeleteSchema(ctx, subject, 1, sr.HardDelete), nil)
	// The other brokers may serve the id for two more seconds.
	equal(refusal(first.SchemaByID(ctx, old.ID)), sr.ErrSchemaNotFound)

	equal(refusal(second.DeleteSubject(ctx, subject, sr.HardDelete)), sr.ErrSubjectNotSoftDeleted)
	equal(must(second.DeleteSubject(ctx, subject, sr.SoftDelete)), []int{2})
	equal(refusal(first.DeleteSubject(ctx, subject, sr.SoftDelete)), sr.ErrSubjectSoftDeleted)
	equal(must(third.Subjects(sr.WithParams(ctx, sr.SubjectPrefix(subject)))), []string{})
	equal(must(third.Subjects(sr.WithParams(withDeleted, sr.SubjectPrefix(subject)))), []string{subject})
	equal(must(first.DeleteSubject(ctx, subject, sr.HardDelete)), []int{2})
	equal(refusal(third.SubjectVersions(withDeleted, subject)), sr.ErrSubjectNotFound)
	// Records may still carry the deleted ids.
	equal(must(second.CreateSchema(ctx, subject, avro("Successor"))).ID > latest.ID, true)
}

func registry(node int) *sr.Client {
	url := strings.Split(os.Getenv("REGISTRIES"), ",")[node]
	return must(sr.NewClient(sr.URLs(url)))
}

const (
	optional = `{"name":"quantity","type":"int","default":1}`
	required = `{"name":"customer","type":"string"}`
)

func avro(name string, fields ...string) sr.Schema {
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":%q,"fields":[%s]}`, name, strings.Join(fields, ","))}
}

// The helpers panic, because the stack shows which call failed.

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T any](actual, expected T) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("expected %+v, found %+v", expected, actual))
	}
}

func response(err error) *sr.ResponseError {
	found, ok := errors.AsType[*sr.ResponseError](err)
	if !ok {
		panic(fmt.Sprintf("expected an error response, found %v", err))
	}
	return found
}

func refusal[T any](_ T, err error) *sr.Error {
	return response(err).SchemaError()
}
