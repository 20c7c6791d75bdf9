import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import software.amazon.awssdk.core.async.AsyncRequestBody;
import software.amazon.awssdk.core.async.AsyncResponseTransformer;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.S3AsyncClient;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.*;

/** The checks of the AWS SDK for Java. */
public class Sdk extends Check {
    static final S3Client s3 = configured(S3Client.builder()).build();

    public static void main(String[] words) {
        s3.createBucket(it -> it.bucket(BUCKET).objectLockEnabledForBucket(words[1].equals("locks")));
        switch (words[1]) {
            case "uploads" -> uploads();
            case "listings" -> listings();
            case "versions" -> versions();
            case "locks" -> locks();
            default -> throw new IllegalArgumentException(words[1]);
        }
    }

    static String put(String key, String text) {
        return s3.putObject(it -> it.bucket(BUCKET).key(key), RequestBody.fromString(text)).versionId();
    }

    static String get(String key, String version) {
        return s3.getObjectAsBytes(it -> it.bucket(BUCKET).key(key).versionId(version)).asUtf8String();
    }

    static void uploads() {
        for (int size : new int[] {0, 100, MIB + 1}) {
            var bytes = randomBytes(size);
            var metadata = Map.of("colour", "red");
            s3.putObject(it -> it.bucket(BUCKET).key("a +é").metadata(metadata), RequestBody.fromBytes(bytes));
            var read = s3.getObjectAsBytes(it -> it.bucket(BUCKET).key("a +é").checksumMode(ChecksumMode.ENABLED));
            same(read.asByteArray(), bytes);
            same(read.response().metadata().values().stream().toList(), List.of("red"));
        }
        Action create = () -> s3.putObject(it -> it.bucket(BUCKET).key("a +é").ifNoneMatch("*"), RequestBody.empty());
        same(thrown(S3Exception.class, create).statusCode(), 412);
        var bytes = randomBytes(17 * MIB);
        try (var parts = configured(S3AsyncClient.builder()).multipartEnabled(true).build()) {
            var stored = parts.putObject(it -> it.bucket(BUCKET).key("large"), AsyncRequestBody.fromBytes(bytes)).join();
            same(stored.eTag().endsWith("-3\""), true);
            parts.copyObject(it -> it.sourceBucket(BUCKET).sourceKey("large").destinationBucket(BUCKET).destinationKey("copy"))
                .join();
            for (var key : List.of("large", "copy")) {
                var read = parts.getObject(it -> it.bucket(BUCKET).key(key), AsyncResponseTransformer.toBytes());
                same(read.join().asByteArray(), bytes);
            }
        }
        var range = s3.getObjectAsBytes(it -> it.bucket(BUCKET).key("copy").range("bytes=8388600-8388619"));
        same(range.asByteArray(), Arrays.copyOfRange(bytes, 8388600, 8388620));
    }

    static void listings() {
        var keys = List.of("a b", "a&b", "a+b", "d/1", "d/2", "e/1", "é");
        keys.forEach(key -> put(key, key));
        var pages = s3.listObjectsV2Paginator(it -> it.bucket(BUCKET).maxKeys(2).encodingType(EncodingType.URL));
        same(pages.contents().stream().map(S3Object::key).toList(), keys);
        var folders = s3.listObjectsV2Paginator(it -> it.bucket(BUCKET).maxKeys(2).delimiter("/")).commonPrefixes();
        same(folders.stream().map(CommonPrefix::prefix).toList(), List.of("d/", "e/"));
        var all = keys.stream().map(key -> ObjectIdentifier.builder().key(key).build()).toList();
        same(s3.deleteObjects(it -> it.bucket(BUCKET).delete(list -> list.objects(all))).deleted().size(), keys.size());
        same(s3.listObjects(it -> it.bucket(BUCKET)).contents(), List.of());
    }

    static void versions() {
        s3.putBucketVersioning(it -> it.bucket(BUCKET).versioningConfiguration(to -> to.status("Enabled")));
        var first = put("k", "first");
        var second = put("k", "second");
        var marker = s3.deleteObject(it -> it.bucket(BUCKET).key("k")).versionId();
        thrown(NoSuchKeyException.class, () -> get("k", null));
        same(get("k", first), "first");
        var pages = s3.listObjectVersionsPaginator(it -> it.bucket(BUCKET).maxKeys(1));
        same(pages.versions().stream().map(ObjectVersion::versionId).toList(), List.of(second, first));
        same(pages.deleteMarkers().stream().map(DeleteMarkerEntry::versionId).toList(), List.of(marker));
        s3.deleteObject(it -> it.bucket(BUCKET).key("k").versionId(marker));
        same(get("k", null), "second");
    }

    static void remove(String version, boolean bypass) {
        s3.deleteObject(it -> it.bucket(BUCKET).key("k").versionId(version).bypassGovernanceRetention(bypass));
    }

    static void survives(String version, boolean bypass) {
        same(thrown(S3Exception.class, () -> remove(version, bypass)).statusCode() / 100, 4);
        same(get("k", version), "kept");
    }

    static void locks() {
        var until = Instant.now().plusSeconds(3600).truncatedTo(ChronoUnit.MILLIS);
        var strict = put("k", "kept");
        var retention = ObjectLockRetention.builder().mode("COMPLIANCE").retainUntilDate(until).build();
        s3.putObjectRetention(it -> it.bucket(BUCKET).key("k").retention(retention));
        same(s3.getObjectRetention(it -> it.bucket(BUCKET).key("k")).retention(), retention);
        survives(strict, true);
        var configuration = ObjectLockConfiguration.builder().objectLockEnabled("Enabled")
            .rule(rule -> rule.defaultRetention(it -> it.mode("GOVERNANCE").days(1))).build();
        s3.putObjectLockConfiguration(it -> it.bucket(BUCKET).objectLockConfiguration(configuration));
        same(s3.getObjectLockConfiguration(it -> it.bucket(BUCKET)).objectLockConfiguration(), configuration);
        var governed = put("k", "kept");
        same(s3.headObject(it -> it.bucket(BUCKET).key("k")).objectLockMode(), ObjectLockMode.GOVERNANCE);
        survives(governed, false);
        s3.putObjectLegalHold(it -> it.bucket(BUCKET).key("k").legalHold(hold -> hold.status("ON")));
        same(s3.getObjectLegalHold(it -> it.bucket(BUCKET).key("k")).legalHold().statusAsString(), "ON");
        survives(governed, true);
        s3.putObjectLegalHold(it -> it.bucket(BUCKET).key("k").legalHold(hold -> hold.status("OFF")));
        remove(governed, true);
        same(s3.headObject(it -> it.bucket(BUCKET).key("k")).versionId(), strict);
    }
}
