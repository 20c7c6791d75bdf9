// The check of Spring AMQP for clients.py, which describes the variables.

import java.net.URI;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import org.springframework.amqp.AmqpRejectAndDontRequeueException;
import org.springframework.amqp.core.AnonymousQueue;
import org.springframework.amqp.core.BindingBuilder;
import org.springframework.amqp.core.Declarables;
import org.springframework.amqp.core.Queue;
import org.springframework.amqp.core.QueueBuilder;
import org.springframework.amqp.core.TopicExchange;
import org.springframework.amqp.rabbit.annotation.EnableRabbit;
import org.springframework.amqp.rabbit.annotation.RabbitListener;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;
import org.springframework.amqp.rabbit.connection.ConnectionFactory;
import org.springframework.amqp.rabbit.connection.CorrelationData;
import org.springframework.amqp.rabbit.core.RabbitAdmin;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;

@EnableRabbit
public class Spring {
    static final URI URL = URI.create(System.getenv("AMQP_URL"));
    static final String NAME = System.getenv("PREFIX");
    static final String DEAD = NAME + ".dead";
    static final long WAIT_MILLIS = 30_000;

    boolean hasFailed;

    @Bean
    ConnectionFactory connections() {
        return new CachingConnectionFactory(URL);
    }

    @Bean
    RabbitAdmin admin(ConnectionFactory connections) {
        return new RabbitAdmin(connections);
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory(ConnectionFactory connections) {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(connections);
        return factory;
    }

    @Bean
    Declarables topology() {
        var exchange = new TopicExchange(NAME);
        var work = QueueBuilder.durable(NAME).deadLetterExchange("").deadLetterRoutingKey(DEAD).build();
        return new Declarables(exchange, work, new Queue(DEAD), BindingBuilder.bind(work).to(exchange).with("work.*"));
    }

    @RabbitListener(queues = "${PREFIX}")
    String shout(String text) {
        if (text.equals("poison")) {
            throw new AmqpRejectAndDontRequeueException("planned");
        }
        if (text.equals("flaky") && !hasFailed) {
            hasFailed = true;
            throw new IllegalStateException("planned");
        }
        return text.toUpperCase();
    }

    static void same(Object found, Object expected) {
        if (!Objects.equals(found, expected)) {
            throw new AssertionError("found " + found + ", expected " + expected);
        }
    }

    /** The template gets its replies through direct reply-to. */
    static void checkListener(RabbitTemplate template) {
        same(template.convertSendAndReceive(NAME, "work.now", "hello"), "HELLO");
        same(template.convertSendAndReceive(NAME, "work.now", "flaky"), "FLAKY");
        template.convertAndSend(NAME, "work.now", "poison");
        var dead = template.receive(DEAD, WAIT_MILLIS);
        var death = dead.getMessageProperties().getXDeathHeader().get(0);
        same(List.of(new String(dead.getBody()), death.get("reason"), death.get("count")), List.of("poison", "rejected", 1L));
    }

    static void checkTransactions(RabbitTemplate template, RabbitAdmin admin) {
        var queue = admin.declareQueue(new AnonymousQueue());
        template.setChannelTransacted(true);
        template.convertAndSend(queue, "committed");
        same(admin.getQueueInfo(queue).getMessageCount(), 1L);
        same(template.receiveAndConvert(queue), "committed");
        same(template.receiveAndConvert(queue), null);
    }

    static void checkConfirms() throws Exception {
        var connections = new CachingConnectionFactory(URL);
        connections.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED);
        connections.setPublisherReturns(true);
        var template = new RabbitTemplate(connections);
        template.setMandatory(true);
        for (var key : List.of(DEAD, NAME + ".absent")) {
            var correlation = new CorrelationData();
            template.convertAndSend("", key, "confirmed", correlation);
            same(correlation.getFuture().get(WAIT_MILLIS, TimeUnit.MILLISECONDS).ack(), true);
            same(correlation.getReturned() == null, key.equals(DEAD));
        }
        connections.destroy();
    }

    public static void main(String[] arguments) {
        try (var context = new AnnotationConfigApplicationContext(Spring.class)) {
            var connections = context.getBean(ConnectionFactory.class);
            checkListener(new RabbitTemplate(connections));
            checkTransactions(new RabbitTemplate(connections), context.getBean(RabbitAdmin.class));
            checkConfirms();
        } catch (Throwable failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        // Idle threads of the client would keep the program running for another minute.
        System.exit(0);
    }
}
