// Redisson for cluster.py, which describes the variables.

import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.config.Config;

public class Clustered {
    public static void main(String[] arguments) throws Exception {
        var config = new Config();
        var url = "redis://" + System.getenv("HOST") + ":" + System.getenv("PORT");
        config.useClusterServers().addNodeAddress(url);
        var client = Redisson.create(config);
        try {
            for (var name : new String[] {"lock1", "lock2", "lock3"}) {
                var lock = client.getLock(name);
                lock.lock();
                // Only the message that the script publishes wakes the waiter before the lease ends.
                var waiter = lock.lockAsync(-1L);
                Thread.sleep(200);
                lock.unlock();
                waiter.get(10, TimeUnit.SECONDS);
                var taken = client.getBlockingQueue("queue-" + name).takeAsync();
                client.getBlockingQueue("queue-" + name).add("job");
                taken.get(10, TimeUnit.SECONDS);
            }
        } finally {
            client.shutdown();
        }
    }
}
