import java.io.File;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
import org.apache.hadoop.fs.s3a.RemoteFileChangedException;
import org.apache.hadoop.fs.s3a.commit.files.SuccessData;
import org.apache.hadoop.mapreduce.*;
import org.apache.hadoop.mapreduce.lib.output.TextOutputFormat;
import org.apache.hadoop.mapreduce.task.TaskAttemptContextImpl;
import software.amazon.awssdk.http.apache.ApacheHttpClient;
import software.amazon.awssdk.services.s3.S3Client;

/** The checks of Hadoop's file system S3A, and of its committers. */
public class Hadoop extends Check {
    static final S3Client s3 = configured(S3Client.builder()).httpClientBuilder(ApacheHttpClient.builder()).build();
    static final Configuration settings = new Configuration();
    static FileSystem fs;

    public static void main(String[] words) throws Exception {
        s3.createBucket(it -> it.bucket(BUCKET));
        settings.set("hadoop.tmp.dir", new File("tmp").getAbsolutePath());
        settings.set("fs.s3a.committer.staging.tmp.path", new File("staging").getAbsolutePath());
        settings.set("fs.s3a.endpoint", URL);
        settings.set("fs.s3a.endpoint.region", "us-east-1");
        settings.set("fs.s3a.path.style.access", "true");
        settings.set("fs.s3a.aws.credentials.provider", "org.apache.hadoop.fs.s3a.SimpleAWSCredentialsProvider");
        settings.set("fs.s3a.access.key", KEY);
        settings.set("fs.s3a.secret.key", SECRET);
        // With these limits, a few small files need several parts and several pages.
        settings.set("fs.s3a.multipart.size", "5M");
        settings.set("fs.s3a.multipart.threshold", "5M");
        settings.set("fs.s3a.paging.maximum", "2");
        try (var opened = FileSystem.get(URI.create("s3a://" + BUCKET), settings)) {
            fs = opened;
            if (words[1].equals("files")) {
                files();
                folders();
            } else {
                commit(words[1].replace("-committer", ""));
            }
        }
    }

    static void write(String path, byte[] bytes) throws IOException {
        try (var stream = fs.create(new Path(path), false)) {
            stream.write(bytes);
        }
    }

    static byte[] read(String path) throws IOException {
        try (var stream = fs.open(new Path(path))) {
            return stream.readAllBytes();
        }
    }

    static List<String> names(FileStatus[] files) {
        return Arrays.stream(files).map(file -> file.getPath().getName()).sorted().toList();
    }

    static void files() throws Exception {
        var bytes = randomBytes(11 * MIB);
        var path = new Path("/renamed");
        write("/large", bytes);
        thrown(FileAlreadyExistsException.class, () -> write("/large", bytes));
        same(fs.rename(new Path("/large"), path), true);
        thrown(FileNotFoundException.class, () -> read("/large"));
        var conditional = fs.createFile(path).overwrite(true);
        conditional.must("fs.option.create.conditional.overwrite", true);
        thrown(RemoteFileChangedException.class, () -> conditional.build().close());
        same(fs.getFileStatus(path).getLen(), (long) bytes.length);
        same(read("/renamed"), bytes);
        try (var stream = fs.open(path)) {
            stream.seek(5 * MIB - 10);
            same(stream.readNBytes(20), Arrays.copyOfRange(bytes, 5 * MIB - 10, 5 * MIB + 10));
            var ranges = List.of(FileRange.createFileRange(7, 100), FileRange.createFileRange(10 * MIB, 100));
            stream.readVectored(ranges, ByteBuffer::allocate);
            for (var range : ranges) {
                same(range.getData().get(), ByteBuffer.wrap(bytes, (int) range.getOffset(), 100));
            }
        }
        same(fs.delete(path, false), true);
    }

    static void folders() throws IOException {
        same(fs.mkdirs(new Path("/in/empty")), true);
        var files = List.of("a b.csv", "a+b.csv", "year=1/c.csv", "é.txt");
        for (var file : files) {
            write("/in/" + file, randomBytes(10));
        }
        same(names(fs.listStatus(new Path("/in"))), List.of("a b.csv", "a+b.csv", "empty", "year=1", "é.txt"));
        same(names(fs.globStatus(new Path("/in/*.csv"))), files.subList(0, 2));
        same(fs.rename(new Path("/in"), new Path("/out")), true);
        same(fs.exists(new Path("/in")), false);
        same(fs.getFileStatus(new Path("/out/empty")).isDirectory(), true);
        var found = new ArrayList<String>();
        for (var all = fs.listFiles(new Path("/out"), true); all.hasNext();) {
            found.add(all.next().getPath().toUri().getPath().substring("/out/".length()));
        }
        same(found, files);
        same(fs.getContentSummary(new Path("/out")).getLength(), 40L);
        thrown(PathIsNotEmptyDirectoryException.class, () -> fs.delete(new Path("/out"), false));
        same(fs.delete(new Path("/out"), true), true);
        same(names(fs.listStatus(new Path("/"))), List.of());
    }

    static TaskAttemptContext attempt(int task) {
        return new TaskAttemptContextImpl(settings, new TaskAttemptID("202601010000", 1, TaskType.MAP, task, 0));
    }

    /** Runs a job of three tasks, of which the last is aborted. Its output must not appear before the job commits. */
    static void commit(String name) throws Exception {
        settings.set("fs.s3a.committer.name", name);
        settings.set("fs.s3a.committer.staging.unique-filenames", "false");
        settings.set(TextOutputFormat.OUTDIR, "s3a://" + BUCKET + "/out");
        var job = attempt(0);
        var committer = new TextOutputFormat<>().getOutputCommitter(job);
        committer.setupJob(job);
        var lines = List.of("short", "long".repeat(2 * MIB), "aborted");
        for (int number = 0; number < lines.size(); number++) {
            var task = attempt(number);
            var format = new TextOutputFormat<String, String>();
            format.getOutputCommitter(task).setupTask(task);
            var writer = format.getRecordWriter(task);
            writer.write(null, lines.get(number));
            writer.close(task);
            if (number < 2) {
                format.getOutputCommitter(task).commitTask(task);
            } else {
                format.getOutputCommitter(task).abortTask(task);
            }
        }
        same(names(fs.globStatus(new Path("/out/part-*"))), List.of());
        same(s3.listMultipartUploads(it -> it.bucket(BUCKET).prefix("out/part-m-00001")).uploads().size(), 1);
        committer.commitJob(job);
        same(names(fs.listStatus(new Path("/out"))), List.of("_SUCCESS", "part-m-00000", "part-m-00001"));
        same(SuccessData.load(fs, new Path("/out/_SUCCESS")).getCommitter(), name);
        for (int number = 0; number < 2; number++) {
            same(read("/out/part-m-0000" + number), (lines.get(number) + "\n").getBytes());
        }
        same(s3.listMultipartUploads(it -> it.bucket(BUCKET).prefix("out/")).uploads(), List.of());
    }
}
