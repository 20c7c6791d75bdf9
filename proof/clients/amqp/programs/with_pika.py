"""The check of pika for clients.py. Each function gets a connection of its own."""

import datetime
import decimal
import itertools
import os
from collections.abc import Callable
from typing import Any

import pika
from common import PREFIX, URL, WAIT_SECONDS, same
from pika import BasicProperties, BlockingConnection
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError


def raised(kind: type[Exception], call: Callable[[], object]) -> Any:
    try:
        call()
    except kind as error:
        return error
    raise AssertionError(f"expected {kind.__name__}")


def confirming(connection: BlockingConnection) -> BlockingChannel:
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def declare(channel: BlockingChannel, arguments: dict[str, object] | None = None) -> str:
    return channel.queue_declare("", exclusive=True, arguments=arguments).method.queue


def receive(channel: BlockingChannel, queue: str, count: int) -> list[Any]:
    """Returns the method, properties and body of the next deliveries, and leaves them unacknowledged."""
    deliveries = list(itertools.islice(channel.consume(queue, inactivity_timeout=WAIT_SECONDS), count))
    assert all(method for method, _, _ in deliveries), f"{queue} has delivered fewer than {count} messages"
    return deliveries


def drain(channel: BlockingChannel, queue: str) -> list[bytes]:
    return list(iter(lambda: channel.basic_get(queue, auto_ack=True)[2], None))


def check_content(connection: BlockingConnection) -> None:
    channel = confirming(connection)
    queue = declare(channel)
    headers = {
        "text": "grüße", "large": 1 << 40, "flag": True, "nothing": None, "price": decimal.Decimal("1.25"),
        "list": [1, "two"], "table": {"bytes": b"\xff\x00"}, "time": datetime.datetime(2020, 1, 2, tzinfo=datetime.UTC),
    }
    sent = BasicProperties("text/plain", headers=headers, delivery_mode=2, correlation_id="7", timestamp=1, app_id="a")
    # The largest body takes several frames.
    bodies = [b"", b"small", os.urandom(1 << 20)]
    for body in bodies:
        channel.basic_publish("", queue, body, sent)
    for (_, properties, body), expected in zip(receive(channel, queue, len(bodies)), bodies):
        assert body == expected, f"the body of {len(expected)} bytes has changed"
        same(vars(properties), vars(sent))


def check_redelivery(connection: BlockingConnection) -> None:
    channel = confirming(connection)
    channel.queue_declare(PREFIX, durable=True)
    bodies = [b"%d" % number for number in range(10)]
    for body in bodies:
        channel.basic_publish("", PREFIX, body)
    with pika.BlockingConnection(pika.URLParameters(URL)) as other:
        worker = other.channel()
        worker.basic_qos(prefetch_count=3)
        held = receive(worker, PREFIX, 3)
        same(channel.queue_declare(PREFIX, passive=True).method.message_count, 7)
        worker.basic_ack(held[1][0].delivery_tag)
        receive(worker, PREFIX, 1)
    # The closed connection's deliveries return to their places, though not necessarily before its close-ok.
    while channel.queue_declare(PREFIX, passive=True).method.message_count < 9:
        connection.sleep(0.05)
    found = [(body, method.redelivered) for method, _, body in receive(channel, PREFIX, 9)]
    same(found, [(body, body <= b"3") for body in bodies if body != b"1"])


def check_routing(connection: BlockingConnection) -> None:
    channel = confirming(connection)
    channel.exchange_declare(PREFIX, "topic")
    queues = {pattern: declare(channel) for pattern in ("eu.*", "#.error", "#")}
    for pattern, queue in queues.items():
        channel.queue_bind(queue, PREFIX, pattern)
    keys = [b"eu.error", b"eu.paris.error", b"us"]
    for key in keys:
        channel.basic_publish(PREFIX, key, key)
    same([drain(channel, queue) for queue in queues.values()], [keys[:1], keys[:2], keys])

    channel.queue_unbind(queues["#"], PREFIX, "#")
    returned = raised(UnroutableError, lambda: channel.basic_publish(PREFIX, "us", b"lost", mandatory=True)).messages
    same([(it.method.reply_code, it.body) for it in returned], [(312, b"lost")])


def check_errors(connection: BlockingConnection) -> None:
    name = f"{PREFIX}.errors"
    missing = raised(ChannelClosedByBroker, lambda: connection.channel().queue_declare(name, passive=True))
    same(missing.reply_code, 404)
    connection.channel().queue_declare(name, durable=True)
    same(raised(ChannelClosedByBroker, lambda: connection.channel().queue_declare(name)).reply_code, 406)
    private = declare(connection.channel())
    with pika.BlockingConnection(pika.URLParameters(URL)) as other:
        same(raised(ChannelClosedByBroker, lambda: other.channel().basic_get(private)).reply_code, 405)


def check_dead_letters(connection: BlockingConnection) -> None:
    channel = confirming(connection)
    dead = declare(channel)
    queue = declare(channel, {"x-message-ttl": 100, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead})
    channel.basic_publish("", queue, b"late")
    [(_, properties, body)] = receive(channel, dead, 1)
    [death] = properties.headers["x-death"]
    same((body, death["reason"], death["queue"], death["count"]), (b"late", "expired", queue, 1))


def check_priorities_and_length(connection: BlockingConnection) -> None:
    channel = confirming(connection)
    ranked = declare(channel, {"x-max-priority": 5})
    for priority in 1, 5, 3:
        channel.basic_publish("", ranked, b"%d" % priority, BasicProperties(priority=priority))
    same(drain(channel, ranked), [b"5", b"3", b"1"])

    short = declare(channel, {"x-max-length": 1, "x-overflow": "reject-publish"})
    channel.basic_publish("", short, b"first")
    raised(NackError, lambda: channel.basic_publish("", short, b"second"))
    same(drain(channel, short), [b"first"])


def check_transactions(connection: BlockingConnection) -> None:
    channel = connection.channel()
    queue = declare(channel)
    channel.tx_select()
    channel.basic_publish("", queue, b"rolled back")
    channel.tx_rollback()
    channel.basic_publish("", queue, b"committed")
    same(drain(channel, queue), [])
    channel.tx_commit()
    same(drain(channel, queue), [b"committed"])


if __name__ == "__main__":
    for check in (check_content, check_redelivery, check_routing, check_errors, check_dead_letters,
                  check_priorities_and_length, check_transactions):
        with pika.BlockingConnection(pika.URLParameters(URL)) as opened:
            check(opened)
