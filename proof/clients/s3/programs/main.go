// The Go programs of clients.py. A check that fails panics.
package main

import (
	"context"
	"fmt"
	"io"
	"math/rand"
	"os"
	"reflect"
)

const mib = 1 << 20

var (
	ctx      = context.Background()
	endpoint = os.Getenv("S3_URL")
	keyID    = os.Getenv("S3_KEY")
	secret   = os.Getenv("S3_SECRET")
	bucket   = os.Getenv("BUCKET")

	sizes      = []int{0, 100, mib + 1, 17 * mib}
	listedKeys = []string{"a b", "a&b", "a+b", "d/1", "d/2", "e/1", "é"}
)

type checks interface {
	uploads()
	listings()
	versions()
	locks()
}

func main() {
	connect := map[string]func(withLock bool) checks{"aws-go": newAmazon, "minio-go": newMinio}[os.Args[1]]
	client := connect(os.Args[2] == "locks")
	map[string]func(){
		"uploads": client.uploads, "listings": client.listings, "versions": client.versions, "locks": client.locks,
	}[os.Args[2]]()
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func same[T any](found, expected T) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("expected %.200q, found %.200q", fmt.Sprint(expected), fmt.Sprint(found)))
	}
}

func randomText(size int) string {
	return readAll(io.LimitReader(rand.New(rand.NewSource(int64(size))), int64(size)))
}

func readAll(reader io.Reader) string {
	return string(must(io.ReadAll(reader)))
}
