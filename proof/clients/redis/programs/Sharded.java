// Java's clients for resharding.py, which describes the variables.

import io.lettuce.core.RedisURI;
import java.util.List;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.function.ToLongFunction;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisClusterClient;

public class Sharded {
    static void count(String setup, ToLongFunction<String> increment) {
        while (true) {
            for (var tag : System.getenv("TAGS").split(",")) {
                long begun = System.nanoTime();
                long value = 0;
                try {
                    value = increment.applyAsLong("{" + tag + "}" + setup);
                } catch (RuntimeException error) {
                    System.err.println(setup + " " + error);
                }
                System.out.println(setup + " " + tag + " " + value + " " + (System.nanoTime() - begun) / 1000);
                LockSupport.parkNanos(5_000_000);
            }
        }
    }

    public static void main(String[] arguments) {
        var nodes = List.of(System.getenv("NODES").split(","));
        var jedis = RedisClusterClient.create(Set.copyOf(nodes.stream().map(HostAndPort::from).toList()));
        var urls = nodes.stream().map(node -> RedisURI.create("redis://" + node)).toList();
        var lettuce = io.lettuce.core.cluster.RedisClusterClient.create(urls).connect().sync();
        new Thread(() -> count("jedis", jedis::incr)).start();
        count("lettuce", lettuce::incr);
    }
}
