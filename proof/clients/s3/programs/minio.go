// The checks of minio-go.

package main

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

type minioClient struct{ *minio.Client }

func newMinio(withLock bool) checks {
	address := must(url.Parse(endpoint))
	client := must(minio.New(address.Host, &minio.Options{
		Creds: credentials.NewStaticV4(keyID, secret, ""), Secure: address.Scheme == "https", Region: "us-east-1",
		TrailingHeaders: true,
	}))
	check(client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{ObjectLocking: withLock}))
	return minioClient{client}
}

func (c minioClient) put(key, text string) string {
	return must(c.PutObject(ctx, bucket, key, strings.NewReader(text), int64(len(text)), minio.PutObjectOptions{})).VersionID
}

func (c minioClient) get(key, version string) string {
	return readAll(must(c.GetObject(ctx, bucket, key, minio.GetObjectOptions{VersionID: version, Checksum: true})))
}

func (c minioClient) list(options minio.ListObjectsOptions) (keys, versions []string) {
	options.MaxKeys = 2
	for object := range c.ListObjects(ctx, bucket, options) {
		check(object.Err)
		keys = append(keys, object.Key)
		versions = append(versions, object.VersionID)
	}
	return keys, versions
}

func (c minioClient) uploads() {
	for _, size := range sizes {
		c.put("a +é", randomText(size))
		same(c.get("a +é", ""), randomText(size))
	}
	text := randomText(6 * mib)
	options := minio.PutObjectOptions{PartSize: 5 * mib, UserMetadata: map[string]string{"Colour": "red"}}
	must(c.PutObject(ctx, bucket, "unknown size", strings.NewReader(text), -1, options))
	same(must(c.StatObject(ctx, bucket, "unknown size", minio.StatObjectOptions{})).UserMetadata["Colour"], "red")
	source := minio.CopySrcOptions{Bucket: bucket, Object: "unknown size"}
	must(c.ComposeObject(ctx, minio.CopyDestOptions{Bucket: bucket, Object: "twice"}, source, source))
	same(c.get("twice", ""), text+text)
}

func (c minioClient) listings() {
	for _, key := range listedKeys {
		c.put(key, key)
	}
	for _, useV1 := range []bool{false, true} {
		keys, _ := c.list(minio.ListObjectsOptions{UseV1: useV1, Recursive: true})
		same(keys, listedKeys)
		keys, _ = c.list(minio.ListObjectsOptions{UseV1: useV1})
		slices.Sort(keys)
		same(keys, []string{"a b", "a&b", "a+b", "d/", "e/", "é"})
	}
	all := c.ListObjects(ctx, bucket, minio.ListObjectsOptions{Recursive: true})
	for failure := range c.RemoveObjects(ctx, bucket, all, minio.RemoveObjectsOptions{}) {
		check(failure.Err)
	}
	keys, _ := c.list(minio.ListObjectsOptions{})
	same(keys, nil)
}

func (c minioClient) versions() {
	check(c.EnableVersioning(ctx, bucket))
	first := c.put("k", "first")
	second := c.put("k", "second")
	check(c.RemoveObject(ctx, bucket, "k", minio.RemoveObjectOptions{}))
	_, err := c.StatObject(ctx, bucket, "k", minio.StatObjectOptions{})
	same(minio.ToErrorResponse(err).Code, "NoSuchKey")
	same(c.get("k", first), "first")
	_, listed := c.list(minio.ListObjectsOptions{WithVersions: true})
	same(listed[1:], []string{second, first})
	check(c.RemoveObject(ctx, bucket, "k", minio.RemoveObjectOptions{VersionID: listed[0]}))
	same(c.get("k", ""), "second")
}

func (c minioClient) locks() {
	remove := func(version string, bypass bool) error {
		return c.RemoveObject(ctx, bucket, "k", minio.RemoveObjectOptions{VersionID: version, GovernanceBypass: bypass})
	}
	survives := func(version string, bypass bool) {
		same(minio.ToErrorResponse(remove(version, bypass)).StatusCode/100, 4)
		same(c.get("k", version), "kept")
	}
	hold := func(status minio.LegalHoldStatus) {
		check(c.PutObjectLegalHold(ctx, bucket, "k", minio.PutObjectLegalHoldOptions{Status: &status}))
		same(*must(c.GetObjectLegalHold(ctx, bucket, "k", minio.GetObjectLegalHoldOptions{})), status)
	}
	strict := c.put("k", "kept")
	until := time.Now().Add(time.Hour).Truncate(time.Second).Add(123456789)
	retention := minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: &until}
	check(c.PutObjectRetention(ctx, bucket, "k", retention))
	mode, date, err := c.GetObjectRetention(ctx, bucket, "k", strict)
	check(err)
	same(*mode, minio.Compliance)
	same(date.Unix(), until.Unix())
	survives(strict, true)
	check(c.SetObjectLockConfig(ctx, bucket, new(minio.Governance), new(uint(1)), new(minio.Days)))
	enabled, mode, days, _, err := c.GetObjectLockConfig(ctx, bucket)
	check(err)
	same([]any{enabled, *mode, *days}, []any{"Enabled", minio.Governance, uint(1)})
	governed := c.put("k", "kept")
	survives(governed, false)
	hold(minio.LegalHoldEnabled)
	survives(governed, true)
	hold(minio.LegalHoldDisabled)
	check(remove(governed, true))
	_, listed := c.list(minio.ListObjectsOptions{WithVersions: true})
	same(listed, []string{strict})
}
