import java.net.URI;
import java.util.Objects;
import java.util.Random;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.s3.S3BaseClientBuilder;

/** What the Java programs of clients.py share. */
abstract class Check {
    static final int MIB = 1 << 20;
    static final String URL = System.getenv("S3_URL");
    static final String KEY = System.getenv("S3_KEY");
    static final String SECRET = System.getenv("S3_SECRET");
    static final String BUCKET = System.getenv("BUCKET");

    static <B extends S3BaseClientBuilder<B, ?>> B configured(B builder) {
        return builder.endpointOverride(URI.create(URL)).region(Region.US_EAST_1).forcePathStyle(true)
            .credentialsProvider(() -> AwsBasicCredentials.create(KEY, SECRET));
    }

    static byte[] randomBytes(int size) {
        var bytes = new byte[size];
        new Random(size).nextBytes(bytes);
        return bytes;
    }

    static void same(Object found, Object expected) {
        if (!Objects.deepEquals(found, expected)) {
            throw new AssertionError("expected " + expected + ", found " + found);
        }
    }

    interface Action {
        void run() throws Exception;
    }

    static <E extends Exception> E thrown(Class<E> expected, Action action) {
        try {
            action.run();
        } catch (Exception error) {
            if (expected.isInstance(error)) {
                return expected.cast(error);
            }
            throw new AssertionError("expected " + expected, error);
        }
        throw new AssertionError("expected " + expected + ", but it has succeeded");
    }
}
