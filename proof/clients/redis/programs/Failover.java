// Java's clients for sentinel.py, which describes the variables.

import io.lettuce.core.ClientOptions;
import io.lettuce.core.ReadFrom;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisURI;
import io.lettuce.core.SocketOptions;
import io.lettuce.core.SslOptions;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import io.lettuce.core.resource.ClientResources;
import io.lettuce.core.resource.NettyCustomizer;
import io.netty.channel.Channel;
import io.netty.handler.ssl.SslHandler;
import io.netty.handler.timeout.ReadTimeoutHandler;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.redisson.Redisson;
import org.redisson.client.DefaultNettyHook;
import org.redisson.config.Config;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.JedisClientConfig;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.RedisSentinelClient;

public class Failover {
    static final String NAME = System.getenv("MASTER_NAME");
    static final String USER = System.getenv("REDIS_USER");
    static final String PASSWORD = System.getenv("REDIS_PASSWORD");
    static final Set<HostAndPort> SENTINELS = new LinkedHashSet<>();
    static final int TIMEOUT_MS = 1000;
    static final Duration TIMEOUT = Duration.ofMillis(TIMEOUT_MS);

    public static void main(String[] arguments) throws Exception {
        trustAuthority();
        for (var address : System.getenv("SENTINELS").split(",")) {
            SENTINELS.add(HostAndPort.from(address));
        }
        var plain = lettuce(ClientResources.builder().nettyCustomizer(new ReadTimeout()).build());
        var lettuce = lettuce(ClientResources.create());
        repeat("jedis-pool", Failover::jedisPool);
        repeat("jedis-client", Failover::jedisClient);
        repeat("lettuce", () -> plain.connect(lettuceUri()).sync()::incr);
        repeat("lettuce-read-from", () -> lettuceReadFrom(lettuce));
        repeat("redisson", Failover::redisson);
    }

    static void trustAuthority() throws Exception {
        var store = KeyStore.getInstance("JKS");
        var path = Path.of(System.getenv("TMPDIR"), "authority.jks");
        store.load(null);
        try (var in = Files.newInputStream(Path.of(System.getenv("SSL_CERT_FILE")));
             var out = Files.newOutputStream(path)) {
            store.setCertificateEntry("authority", CertificateFactory.getInstance("X.509").generateCertificate(in));
            store.store(out, new char[0]);
        }
        System.setProperty("javax.net.ssl.trustStore", path.toString());
    }

    /** Keeps the first client that connects, so that only the library handles the faults. */
    static void repeat(String setup, Supplier<Consumer<String>> connect) {
        var request = new AtomicReference<Consumer<String>>();
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(() -> {
            try {
                request.updateAndGet(known -> known == null ? connect.get() : known).accept(setup);
                System.out.println(setup);
            } catch (RuntimeException error) {
                System.err.println(setup + ": " + error);
            }
        }, 0, 200, TimeUnit.MILLISECONDS);
    }

    static JedisClientConfig jedisConfig() {
        return DefaultJedisClientConfig.builder()
            .user(USER).password(PASSWORD).ssl(true).timeoutMillis(TIMEOUT_MS).build();
    }

    static Consumer<String> jedisPool() {
        var pool = new JedisSentinelPool(NAME, SENTINELS, jedisConfig(), jedisConfig());
        return key -> {
            try (var jedis = pool.getResource()) {
                jedis.incr(key);
            }
        };
    }

    static Consumer<String> jedisClient() {
        var builder = RedisSentinelClient.builder().masterName(NAME).sentinels(SENTINELS);
        return builder.clientConfig(jedisConfig()).sentinelClientConfig(jedisConfig()).build()::incr;
    }

    /** A plain connection of Lettuce follows no events, and a command's timeout does not close it. */
    static class ReadTimeout implements NettyCustomizer {
        @Override
        public void afterChannelInitialized(Channel channel) {
            channel.pipeline().addFirst(new ReadTimeoutHandler(TIMEOUT_MS, TimeUnit.MILLISECONDS));
        }
    }

    static RedisClient lettuce(ClientResources resources) {
        var client = RedisClient.create(resources);
        client.setOptions(ClientOptions.builder()
            .socketOptions(SocketOptions.builder().connectTimeout(TIMEOUT).build())
            .sslOptions(SslOptions.builder().handshakeTimeout(TIMEOUT).build())
            .build());
        return client;
    }

    static RedisURI secured(RedisURI.Builder builder) {
        return builder.withSsl(true).withAuthentication(USER, PASSWORD).withTimeout(TIMEOUT).build();
    }

    static RedisURI lettuceUri() {
        var builder = RedisURI.builder().withSentinelMasterId(NAME);
        SENTINELS.forEach(it -> builder.withSentinel(secured(RedisURI.Builder.redis(it.getHost(), it.getPort()))));
        return secured(builder);
    }

    static Consumer<String> lettuceReadFrom(RedisClient client) {
        var connection = MasterReplica.connect(client, StringCodec.UTF8, lettuceUri());
        connection.setReadFrom(ReadFrom.REPLICA);
        return key -> {
            connection.sync().incr(key);
            connection.sync().get(key);
        };
    }

    /** Redisson has no setting for this timeout, which is 10 s. */
    static class HandshakeTimeout extends DefaultNettyHook {
        @Override
        public void afterChannelInitialization(Channel channel) {
            channel.pipeline().get(SslHandler.class).setHandshakeTimeoutMillis(TIMEOUT_MS);
        }
    }

    /** Redisson follows no events. It polls the sentinels, including a hung one. */
    static Consumer<String> redisson() {
        var config = new Config().setUsername(USER).setPassword(PASSWORD).setNettyThreads(4);
        config.setNettyHook(new HandshakeTimeout());
        var servers = config.useSentinelServers().setMasterName(NAME).setScanInterval(TIMEOUT_MS / 2);
        servers.setSentinelUsername(USER).setSentinelPassword(PASSWORD);
        servers.setTimeout(TIMEOUT_MS / 2).setConnectTimeout(TIMEOUT_MS).setRetryAttempts(0);
        servers.setMasterConnectionMinimumIdleSize(1).setSlaveConnectionMinimumIdleSize(1);
        SENTINELS.forEach(it -> servers.addSentinelAddress("rediss://" + it));
        var client = Redisson.create(config);
        return key -> client.getAtomicLong(key).incrementAndGet();
    }
}
