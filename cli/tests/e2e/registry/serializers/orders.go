// Registers and evolves orders with franz-go's pkg/sr, and prints each record as `TOPIC BASE64`.
package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"

	"github.com/twmb/franz-go/pkg/sr"
)

type format struct {
	Type                                         sr.SchemaType
	Reference, Item, First, Second, Incompatible string
}

// The two orders. pkg/sr frames a payload, and leaves its encoding to the application.
var payloads = map[sr.SchemaType][2]string{
	sr.TypeAvro:     {"\x0aspool\x06", "\x0aspool\x06\x0agrün"},
	sr.TypeProtobuf: {"\x0a\x07\x0a\x05spool\x10\x03", "\x0a\x07\x0a\x05spool\x10\x03\x1a\x05grün"},
	sr.TypeJSON:     {`{"item":{"name":"spool"},"count":3}`, `{"item":{"name":"spool"},"count":3,"note":"grün"}`},
}

func must[T any](value T, err error) T {
	equal(err, nil)
	return value
}

func equal(actual, expected any) {
	if !reflect.DeepEqual(actual, expected) {
		panic(fmt.Sprintf("got %+v, expected %+v", actual, expected))
	}
}

func evolve(ctx context.Context, client *sr.Client, f format) {
	subject := f.Type.String() + "-value"
	must(client.CreateSchema(ctx, f.Reference, sr.Schema{Schema: f.Item, Type: f.Type}))
	references := []sr.SchemaReference{{Name: f.Reference, Subject: f.Reference, Version: 1}}
	schema := func(text string) sr.Schema {
		return sr.Schema{Schema: text, Type: f.Type, References: references}
	}
	for index, text := range []string{f.First, f.Second} {
		created := must(client.CreateSchema(ctx, subject, schema(text)))
		equal(created.Version, index+1)
		stored := must(client.SchemaByID(ctx, created.ID))
		equal(stored.Type, f.Type)
		equal(stored.References, references)
		equal(must(client.LookupSchema(ctx, subject, stored)).ID, created.ID)

		options := []sr.EncodingOpt{sr.EncodeFn(func(it any) ([]byte, error) { return []byte(it.(string)), nil })}
		if f.Type == sr.TypeProtobuf {
			options = append(options, sr.Index(1))
		}
		var serde sr.Serde
		serde.Register(created.ID, "", options...)
		fmt.Println(f.Type, base64.StdEncoding.EncodeToString(serde.MustEncode(payloads[f.Type][index])))
	}
	equal(len(must(client.SchemaReferences(ctx, f.Reference, 1))), 2)
	equal(must(client.CheckCompatibility(ctx, subject, -1, schema(f.Second))).Is, true)
	equal(must(client.CheckCompatibility(ctx, subject, -1, schema(f.Incompatible))).Is, false)
	_, err := client.CreateSchema(ctx, subject, schema(f.Incompatible))
	var rejection *sr.ResponseError
	if !errors.As(err, &rejection) || rejection.ErrorCode != 409 {
		panic(fmt.Sprintf("%s: got %v, expected error 409", subject, err))
	}
}

func main() {
	var formats []format
	equal(json.NewDecoder(os.Stdin).Decode(&formats), nil)
	client := must(sr.NewClient(sr.URLs(os.Args[1])))
	for _, f := range formats {
		evolve(context.Background(), client, f)
	}
}
