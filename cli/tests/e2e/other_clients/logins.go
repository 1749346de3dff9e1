// Writes a record to the topic `logins` after a login by each mechanism, over TLS.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"os"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func main() {
	bootstrap, ca, token := os.Args[1], os.Args[2], os.Args[3]
	pem, err := os.ReadFile(ca)
	check(err)
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(pem)
	user := scram.Auth{User: "alice", Pass: "hers"}
	connect := func(way sasl.Mechanism) *kgo.Client {
		client, err := kgo.NewClient(
			kgo.SeedBrokers(bootstrap),
			kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}),
			kgo.SASL(way),
		)
		check(err)
		return client
	}
	owner := connect(user.AsSha256Mechanism())
	made, err := kmsg.NewPtrCreateDelegationTokenRequest().RequestWith(context.Background(), owner)
	check(err)
	check(kerr.ErrorForCode(made.ErrorCode))
	hmac := base64.StdEncoding.EncodeToString(made.HMAC)
	for _, way := range []sasl.Mechanism{
		plain.Auth{User: "alice", Pass: "hers"}.AsMechanism(),
		user.AsSha256Mechanism(),
		user.AsSha512Mechanism(),
		oauth.Auth{Token: token}.AsMechanism(),
		scram.Auth{User: made.TokenID, Pass: hmac, IsToken: true}.AsSha256Mechanism(),
	} {
		client := connect(way)
		record := &kgo.Record{Topic: "logins", Value: []byte(way.Name())}
		check(client.ProduceSync(context.Background(), record).FirstErr())
		client.Close()
	}
}
