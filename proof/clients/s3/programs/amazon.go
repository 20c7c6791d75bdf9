// The checks of the AWS SDK for Go.

package main

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/feature/s3/transfermanager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

type amazon struct{ *s3.Client }

func newAmazon(withLock bool) checks {
	credentials := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{AccessKeyID: keyID, SecretAccessKey: secret}, nil
	})
	client := s3.New(s3.Options{
		BaseEndpoint: &endpoint, Region: "us-east-1", UsePathStyle: true, Credentials: credentials,
		// These are the defaults of programs that load their configuration from the environment.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenSupported,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenSupported,
	})
	must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &bucket, ObjectLockEnabledForBucket: &withLock}))
	return amazon{client}
}

func failedStatus(_ any, err error) int {
	refusal, isRefusal := errors.AsType[*awshttp.ResponseError](err)
	same(isRefusal, true)
	return refusal.HTTPStatusCode()
}

func (c amazon) put(key, text string) *string {
	return must(c.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(text)})).VersionId
}

func (c amazon) get(key string, version *string) string {
	return readAll(must(c.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key, VersionId: version})).Body)
}

func (c amazon) uploads() {
	key := "a +é"
	manager := transfermanager.New(c.Client)
	for _, size := range sizes {
		text := randomText(size)
		upload := transfermanager.UploadObjectInput{Bucket: &bucket, Key: &key, Body: strings.NewReader(text)}
		same(strings.Contains(*must(manager.UploadObject(ctx, &upload)).ETag, "-"), size > 16*mib)
		same(c.get(key, nil), text)
		same(readAll(must(manager.GetObject(ctx, &transfermanager.GetObjectInput{Bucket: &bucket, Key: &key})).Body), text)
	}
	same(failedStatus(c.PutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key, IfNoneMatch: new("*")})), 412)
	link := must(s3.NewPresignClient(c.Client).PresignPutObject(ctx, &s3.PutObjectInput{Bucket: &bucket, Key: &key}))
	same(must(http.DefaultClient.Do(must(http.NewRequest("PUT", link.URL, strings.NewReader("linked"))))).StatusCode, 200)
	same(c.get(key, nil), "linked")
}

func (c amazon) list(delimiter string) (keys, folders []string) {
	input := s3.ListObjectsV2Input{Bucket: &bucket, Delimiter: &delimiter, MaxKeys: aws.Int32(2)}
	for pages := s3.NewListObjectsV2Paginator(c, &input); pages.HasMorePages(); {
		page := must(pages.NextPage(ctx))
		for _, object := range page.Contents {
			keys = append(keys, *object.Key)
		}
		for _, folder := range page.CommonPrefixes {
			folders = append(folders, *folder.Prefix)
		}
	}
	return keys, folders
}

func (c amazon) listings() {
	var all types.Delete
	for _, key := range listedKeys {
		c.put(key, key)
		all.Objects = append(all.Objects, types.ObjectIdentifier{Key: &key})
	}
	keys, _ := c.list("")
	same(keys, listedKeys)
	_, folders := c.list("/")
	same(folders, []string{"d/", "e/"})
	must(c.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: &bucket, Delete: &all}))
	keys, _ = c.list("")
	same(keys, nil)
}

func (c amazon) versions() {
	key := "k"
	enabled := types.VersioningConfiguration{Status: "Enabled"}
	must(c.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: &bucket, VersioningConfiguration: &enabled}))
	first := c.put(key, "first")
	second := c.put(key, "second")
	marker := must(c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key})).VersionId
	same(failedStatus(c.GetObject(ctx, &s3.GetObjectInput{Bucket: &bucket, Key: &key})), 404)
	same(c.get(key, first), "first")
	var listed []string
	input := s3.ListObjectVersionsInput{Bucket: &bucket, MaxKeys: aws.Int32(1)}
	for pages := s3.NewListObjectVersionsPaginator(c, &input); pages.HasMorePages(); {
		page := must(pages.NextPage(ctx))
		for _, entry := range page.DeleteMarkers {
			listed = append(listed, *entry.VersionId)
		}
		for _, entry := range page.Versions {
			listed = append(listed, *entry.VersionId)
		}
	}
	same(listed, []string{*marker, *second, *first})
	must(c.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &bucket, Key: &key, VersionId: marker}))
	same(c.get(key, nil), "second")
}

func (c amazon) locks() {
	key := "k"
	remove := func(version *string, bypass bool) (any, error) {
		input := s3.DeleteObjectInput{Bucket: &bucket, Key: &key, VersionId: version, BypassGovernanceRetention: &bypass}
		return c.DeleteObject(ctx, &input)
	}
	survives := func(version *string, bypass bool) {
		same(failedStatus(remove(version, bypass))/100, 4)
		same(c.get(key, version), "kept")
	}
	hold := func(status types.ObjectLockLegalHoldStatus) {
		legalHold := &types.ObjectLockLegalHold{Status: status}
		must(c.PutObjectLegalHold(ctx, &s3.PutObjectLegalHoldInput{Bucket: &bucket, Key: &key, LegalHold: legalHold}))
		same(must(c.GetObjectLegalHold(ctx, &s3.GetObjectLegalHoldInput{Bucket: &bucket, Key: &key})).LegalHold, legalHold)
	}
	rule := types.ObjectLockRule{DefaultRetention: &types.DefaultRetention{Mode: "GOVERNANCE", Days: aws.Int32(1)}}
	must(c.PutObjectLockConfiguration(ctx, &s3.PutObjectLockConfigurationInput{
		Bucket: &bucket, ObjectLockConfiguration: &types.ObjectLockConfiguration{ObjectLockEnabled: "Enabled", Rule: &rule},
	}))
	until := time.Now().Add(time.Hour)
	strict := must(c.PutObject(ctx, &s3.PutObjectInput{
		Bucket: &bucket, Key: &key, Body: strings.NewReader("kept"),
		ObjectLockMode: "COMPLIANCE", ObjectLockRetainUntilDate: &until,
	})).VersionId
	retention := must(c.GetObjectRetention(ctx, &s3.GetObjectRetentionInput{Bucket: &bucket, Key: &key})).Retention
	same(retention.RetainUntilDate.Unix(), until.Unix())
	survives(strict, true)
	governed := c.put(key, "kept")
	survives(governed, false)
	hold("ON")
	survives(governed, true)
	hold("OFF")
	must(remove(governed, true))
	same(must(c.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &bucket, Key: &key})).ObjectLockMode, "COMPLIANCE")
}
