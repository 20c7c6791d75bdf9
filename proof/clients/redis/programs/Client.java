// Java's clients for clients.py, which describes the arguments.

import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import io.lettuce.core.Consumer;
import io.lettuce.core.XReadArgs.StreamOffset;
import java.net.URI;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.LinkedBlockingQueue;
import org.redisson.Redisson;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.PatternTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;
import org.springframework.session.events.SessionCreatedEvent;
import org.springframework.session.events.SessionExpiredEvent;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.params.SetParams;

public class Client {
    static final String URL = System.getenv("REDIS_URL");
    static final String KEY = System.getenv("PREFIX");

    static void same(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("found " + found + ", expected " + expected);
        }
    }

    static void jedis() {
        var pool = redis.clients.jedis.RedisClient.create(URI.create(URL));
        same(pool.set(KEY, "0", SetParams.setParams().nx().ex(600)), "OK");
        same(pool.set(KEY, "1", SetParams.setParams().nx()), null);
        try (var pipeline = pool.pipelined()) {
            for (int i = 0; i < 500; i++) {
                pipeline.incr(KEY);
            }
        }
        var single = new Jedis(URI.create(URL));
        single.watch(KEY);
        same(pool.incr(KEY), 501L);
        var transaction = single.multi();
        transaction.del(KEY);
        same(transaction.exec(), null);
        same(pool.evalsha(pool.scriptLoad("return redis.call('get', KEYS[1])"), 1, KEY), "501");
        var fields = Map.of("a", "1", "b", "2");
        pool.hset(KEY + ":hash", fields);
        same(pool.hgetAll(KEY + ":hash"), fields);
    }

    @SuppressWarnings("unchecked")
    static void lettuce() throws Exception {
        var client = io.lettuce.core.RedisClient.create(URL);
        var commands = client.connect().sync();
        var popped = client.connect().async().blpop(60, KEY + ":list");
        commands.multi();
        commands.rpush(KEY + ":list", "a", "b");
        commands.llen(KEY + ":list");
        same(commands.exec().stream().toList(), List.of(2L, 2L));
        same(popped.get().getValue(), "a");

        var id = commands.xadd(KEY, Map.of("field", "value"));
        commands.xgroupCreate(StreamOffset.from(KEY, "0"), "group");
        var read = commands.xreadgroup(Consumer.from("group", "reader"), StreamOffset.lastConsumed(KEY));
        same(read.get(0).getBody(), Map.of("field", "value"));
        same(commands.xpending(KEY, "group").getCount(), 1L);
        same(commands.xack(KEY, "group", id), 1L);
    }

    @SuppressWarnings("deprecation")
    static void redisson() throws Exception {
        var config = new Config();
        config.useSingleServer().setAddress(URL);
        var client = Redisson.create(config);
        long otherThread = -2;
        for (var lock : List.of(client.getLock(KEY + ":lock"), client.getFairLock(KEY + ":fair"))) {
            // The lease outlasts the wait, so only the message of the release can wake the other thread.
            lock.lock(600, SECONDS);
            var waiting = lock.lockAsync(otherThread);
            Thread.sleep(300);
            same(waiting.isDone(), false);
            lock.unlock();
            waiting.get(60, SECONDS);
            lock.unlockAsync(otherThread).get();
            same(lock.isLocked(), false);
        }

        var map = client.getMapCache(KEY + ":map");
        map.put("brief", "1", 200, MILLISECONDS);
        same(map.putIfAbsent("lasting", "2"), null);
        same(map.replace("lasting", "2", "3"), true);

        var queue = client.getBlockingQueue(KEY + ":queue");
        queue.put("now");
        client.getDelayedQueue(queue).offer("later", 500, MILLISECONDS);
        same(queue.take(), "now");
        same(queue.poll(60, SECONDS), "later");
        same(map.readAllMap(), Map.of("lasting", "3"));
    }

    // Connects the parts as @EnableRedisIndexedHttpSession does, which would need a servlet container.
    static RedisIndexedSessionRepository sessions() {
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(URL));
        factory.afterPropertiesSet();
        new ConfigureNotifyKeyspaceEventsAction().configure(factory.getConnection());
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(factory);
        template.setKeySerializer(RedisSerializer.string());
        template.setHashKeySerializer(RedisSerializer.string());
        template.afterPropertiesSet();
        var sessions = new RedisIndexedSessionRepository(template);
        sessions.setDatabase(factory.getDatabase());
        sessions.setRedisKeyNamespace(KEY);
        var listeners = new RedisMessageListenerContainer();
        listeners.setConnectionFactory(factory);
        listeners.addMessageListener(sessions, new ChannelTopic(sessions.getSessionExpiredChannel()));
        listeners.addMessageListener(sessions, new PatternTopic(sessions.getSessionCreatedChannelPrefix() + "*"));
        listeners.afterPropertiesSet();
        listeners.start();
        return sessions;
    }

    static void springSession() throws Exception {
        var events = new LinkedBlockingQueue<Class<?>>();
        var sessions = sessions();
        sessions.setApplicationEventPublisher(event -> events.add(event.getClass()));
        var session = sessions.createSession();
        session.setAttribute(RedisIndexedSessionRepository.PRINCIPAL_NAME_INDEX_NAME, "ada");
        sessions.save(session);
        same(events.poll(60, SECONDS), SessionCreatedEvent.class);
        session.changeSessionId();
        sessions.save(session);
        same(sessions.findByPrincipalName("ada").keySet(), Set.of(session.getId()));
        session.setMaxInactiveInterval(Duration.ofSeconds(1));
        sessions.save(session);
        same(events.poll(60, SECONDS), SessionExpiredEvent.class);
        same(sessions.findById(session.getId()), null);
    }

    // The clients' threads would keep the process alive, so it exits explicitly.
    public static void main(String[] arguments) {
        try {
            switch (arguments[0]) {
                case "jedis" -> jedis();
                case "lettuce" -> lettuce();
                case "redisson" -> redisson();
                case "spring-session" -> springSession();
                default -> throw new IllegalArgumentException(arguments[0]);
            }
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }
}
