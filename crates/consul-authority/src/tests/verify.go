// Verifies the handshakes of rotation.rs, as Go's TLS does for clients and servers.
package main

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log"
	"os"
	"time"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var handshakes []struct {
		Chain, Roots string
		Time         int64
	}
	text, err := os.ReadFile("handshakes.json")
	check(err)
	check(json.Unmarshal(text, &handshakes))
	for number, handshake := range handshakes {
		log.SetPrefix(fmt.Sprintf("handshake %d: ", number))
		first, rest := pem.Decode([]byte(handshake.Chain))
		leaf, err := x509.ParseCertificate(first.Bytes)
		check(err)
		usages := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth}
		options := x509.VerifyOptions{
			Roots:         x509.NewCertPool(),
			Intermediates: x509.NewCertPool(),
			CurrentTime:   time.Unix(handshake.Time, 0),
			KeyUsages:     []x509.ExtKeyUsage{usages[number%2]},
		}
		options.Roots.AppendCertsFromPEM([]byte(handshake.Roots))
		options.Intermediates.AppendCertsFromPEM(rest)
		_, err = leaf.Verify(options)
		check(err)
	}
	fmt.Println(len(handshakes), "accepted")
}
