// Runs Kafka's tools one after the other in one JVM, which saves a start for each. A line of input has, separated by
// tabs: a file for the tool's output, its input, its class and its arguments. The answer is a line with its status.

import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.utils.internals.Exit;

public class Tools {
    public static void main(String[] arguments) throws Exception {
        var commands = new BufferedReader(new InputStreamReader(System.in));
        var statuses = System.out;
        for (String line; (line = commands.readLine()) != null; ) {
            var words = line.split("\t");
            try (var output = new PrintStream(words[0])) {
                System.setOut(output);
                System.setErr(output);
                System.setIn(new ByteArrayInputStream(words[1].getBytes()));
                int status = run(words[2], Arrays.copyOfRange(words, 3, words.length));
                output.flush();
                statuses.println(status);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static int run(String name, String[] arguments) throws Exception {
        var status = new CompletableFuture<Integer>();
        var hooks = new ArrayList<Runnable>();
        Exit.setShutdownHookAdder((hookName, hook) -> hooks.add(hook));
        // Like System.exit, this never returns. A tool would catch an exception.
        Exit.setExitProcedure((code, message) -> {
            status.complete(code);
            new CompletableFuture<Void>().join();
        });
        new Thread(() -> {
            try {
                Class.forName(name).getMethod("main", String[].class).invoke(null, (Object) arguments);
                status.complete(0);
            } catch (ReflectiveOperationException | LinkageError error) {
                (error instanceof InvocationTargetException ? error.getCause() : error).printStackTrace();
                status.complete(1);
            }
        }).start();
        status.join();
        hooks.forEach(Runnable::run);
        return status.join();
    }
}
