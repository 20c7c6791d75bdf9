#!/usr/bin/env python3
"""A shop that keeps orders in a keyspace, announces them in a topic, and has receipts in a bucket and a cache."""

import argparse
import base64
import json
import logging
import re
import shlex
import signal
import sys
import threading
import time
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3
import redis
import requests  # type: ignore[import-untyped]
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

REQUEST_SECONDS = 5
RETRY_SECONDS = 120
AVOID_SECONDS = 15
CACHE_SECONDS = 600

Env = dict[str, str]
log = logging.getLogger("shop")


class ShopError(Exception):
    """A failure that another attempt would not cure."""


@dataclass(frozen=True)
class Order:
    id: str
    item: str
    quantity: int

    def json(self) -> str:
        return json.dumps(asdict(self))

    def receipt(self) -> str:
        return f"Receipt for order {self.id}: {self.quantity} x {self.item}\n"


def read_env(path: Path) -> Env:
    return dict(word.split("=", 1) for word in shlex.split(path.read_text(), comments=True))


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def at_all_members(env: Env, url: str) -> list[str]:
    """The URLs of S3 and Redis name one member. This derives those of the others from etcd's endpoints."""
    members = [urlsplit(endpoint) for endpoint in env["ETCDCTL_ENDPOINTS"].split(",")]
    first = urlsplit(url)
    login = "".join(first.netloc.rpartition("@")[:2])
    # Members that share a machine shift all their ports by the same amount.
    offset = (first.port or 0) - (members[0].port or 0)
    return [f"{first.scheme}://{login}{it.netloc.rpartition(':')[0]}:{(it.port or 0) + offset}" for it in members]


class Failover[Client]:
    """Uses its clients in turn, and avoids those that have just failed."""

    def __init__(self, name: str, clients: list[Client], retry_seconds: float = RETRY_SECONDS) -> None:
        self.name = name
        self.clients = clients
        self.retry_seconds = retry_seconds
        self.due = [0.0] * len(clients)

    def call[Result](self, request: Callable[[Client], Result]) -> Result:
        """Repeats a request until it succeeds. It must be idempotent: an attempt that fails may take effect."""
        deadline = time.monotonic() + self.retry_seconds
        while True:
            at = self.due.index(min(self.due))
            self.due[at] = time.monotonic()
            try:
                return request(self.clients[at])
            except (requests.RequestException, BotoCoreError, ClientError, redis.RedisError, KafkaException) as error:
                log.warning("%s, endpoint %d: %s", self.name, at, error)
                self.due[at] = time.monotonic() + AVOID_SECONDS
                if time.monotonic() >= deadline:
                    raise ShopError(f"{self.name} is unavailable: {error}") from error
                time.sleep(0.2)


class Etcd:
    """etcd's JSON API at one member. etcd's own libraries lack the call for transactions with records."""

    def __init__(self, env: Env, url: str) -> None:
        self.env = env
        self.url = url
        self.session = requests.Session()
        # Otherwise REQUESTS_CA_BUNDLE would replace the cluster's authority.
        self.session.trust_env = False
        self.session.verify = env.get("ETCDCTL_CACERT", True)
        if "ETCDCTL_CERT" in env:
            self.session.cert = (env["ETCDCTL_CERT"], env["ETCDCTL_KEY"])

    def call(self, path: str, body: dict[str, Any]) -> Any:
        if "Authorization" not in self.session.headers:
            login = {"name": self.env["ETCDCTL_USER"], "password": self.env["ETCDCTL_PASSWORD"]}
            self.session.headers["Authorization"] = self.post("auth/authenticate", login)["token"]
        return self.post(path, body)

    def post(self, path: str, body: dict[str, Any]) -> Any:
        response = self.session.post(f"{self.url}/v3/{path}", json=body, timeout=REQUEST_SECONDS)
        if response.ok:
            return response.json()
        # The token may be out of date, so the next attempt logs in again.
        had_token = self.session.headers.pop("Authorization", None) is not None
        if response.status_code == 403 or (response.status_code == 400 and not had_token):
            raise ShopError(f"{path} is refused: {response.text}")
        raise requests.HTTPError(f"{path}: {response.text}")


def connect_s3(env: Env, url: str) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=url,
        region_name=env["AWS_REGION"],
        aws_access_key_id=env["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=env["AWS_SECRET_ACCESS_KEY"],
        verify=env.get("AWS_CA_BUNDLE"),
        config=Config(connect_timeout=REQUEST_SECONDS, read_timeout=REQUEST_SECONDS, retries={"max_attempts": 0}),
    )


def connect_redis(env: Env, url: str) -> Any:
    files = {"ssl_ca_certs": "REDIS_CACERT", "ssl_certfile": "ETCDCTL_CERT", "ssl_keyfile": "ETCDCTL_KEY"}
    tls = {option: env[name] for option, name in files.items() if name in env}
    return redis.from_url(url, decode_responses=True, socket_timeout=2, socket_connect_timeout=2, **tls)


def kafka_settings(env: Env) -> dict[str, Any]:
    names = {
        "bootstrap.servers": "KAFKA_BOOTSTRAP_SERVERS",
        "security.protocol": "KAFKA_SECURITY_PROTOCOL",
        "sasl.mechanism": "KAFKA_SASL_MECHANISM",
        "sasl.username": "KAFKA_SASL_USERNAME",
        "sasl.password": "KAFKA_SASL_PASSWORD",
        "ssl.ca.location": "KAFKA_SSL_CA_LOCATION",
        "ssl.certificate.location": "ETCDCTL_CERT",
        "ssl.key.location": "ETCDCTL_KEY",
    }
    return {setting: env[name] for setting, name in names.items() if name in env}


class Shop:
    def __init__(self, env: Env) -> None:
        # The keyspace and the bucket both have the application's name.
        self.name = env["S3_BUCKET"]
        self.topic = env["KAFKA_PREFIX"] + "orders"
        self.etcd = Failover("etcd", [Etcd(env, url) for url in env["ETCDCTL_ENDPOINTS"].split(",")])
        self.s3 = Failover("S3", [connect_s3(env, url) for url in at_all_members(env, env["AWS_ENDPOINT_URL"])])
        caches = [connect_redis(env, url) for url in at_all_members(env, env["REDIS_URL"])]
        self.cache = Failover("Redis", caches, retry_seconds=1)
        # Kafka's client finds another member by itself.
        self.kafka = Failover("Kafka", [kafka_settings(env)])

    def set_up(self) -> None:
        def create(settings: dict[str, Any]) -> None:
            admin = AdminClient(settings)
            topic = NewTopic(self.topic, num_partitions=4, config={"retention.ms": "-1"})
            try:
                admin.create_topics([topic])[self.topic].result()
            except KafkaException as error:
                if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS:
                    raise

        self.kafka.call(create)

    def place(self, order: Order) -> None:
        """Once this returns, the order is acknowledged. After a failure, call it again with the same order."""
        key = encode(f"orders/{order.id}")
        value = encode(order.json())
        # The outbox: the key and the record are written together, and only by the first attempt that commits.
        parts = [
            {
                "keyspace": self.name,
                "compare": [{"key": key, "target": "VERSION", "result": "EQUAL", "version": 0}],
                "success": [{"request_put": {"key": key, "value": value}}],
            },
            {"keyspace": f"topic/{self.topic}", "success_records": [{"key": encode(order.id), "value": value}]},
        ]
        outcome = self.etcd.call(lambda etcd: etcd.call("transaction/commit", {"parts": parts}))
        if not outcome.get("succeeded") and self.stored_order(order.id) != order.json():
            raise ShopError(f"another order has the id {order.id}")
        self.s3.call(lambda s3: s3.put_object(Bucket=self.name, Key=f"receipts/{order.id}", Body=order.receipt()))

    def stored_order(self, order_id: str) -> str | None:
        found = self.etcd.call(lambda etcd: etcd.call("kv/range", {"key": encode(f"orders/{order_id}")}))
        return base64.b64decode(found["kvs"][0].get("value", "")).decode() if found.get("kvs") else None

    def stored_receipt(self, order_id: str) -> str | None:
        def get(s3: Any) -> str | None:
            try:
                return s3.get_object(Bucket=self.name, Key=f"receipts/{order_id}")["Body"].read().decode()
            except s3.exceptions.NoSuchKey:
                return None

        return self.s3.call(get)

    def receipt(self, order_id: str) -> str:
        """Receipts never change, so a cached one is never stale. The shop also works without its cache."""
        key = f"receipt:{order_id}"
        with suppress(ShopError):
            if cached := self.cache.call(lambda cache: cache.get(key)):
                return cached
        text = self.stored_receipt(order_id)
        if text is None:
            raise ShopError(f"order {order_id} has no receipt")
        with suppress(ShopError):
            self.cache.call(lambda cache: cache.set(key, text, ex=CACHE_SECONDS))
        return text

    def records(self) -> dict[str, list[str]]:
        """Returns the values of all records in the topic, by key."""
        return self.kafka.call(partial(read_topic, self.topic))


def read_topic(topic: str, settings: dict[str, Any]) -> dict[str, list[str]]:
    records = defaultdict(list)
    reader = {"group.id": f"{topic}.reader", "enable.auto.commit": False, "enable.partition.eof": True}
    with closing(Consumer(settings | reader)) as consumer:
        metadata = consumer.list_topics(topic, timeout=3 * REQUEST_SECONDS).topics[topic]
        if metadata.error:
            raise KafkaException(metadata.error)
        unread = set(metadata.partitions)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unread])
        while unread:
            message = consumer.poll(3 * REQUEST_SECONDS)
            if message is None:
                raise KafkaException(f"the partitions {sorted(unread)} do not answer")
            if not message.error():
                records[(message.key() or b"").decode()].append((message.value() or b"").decode())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(message.partition())
            else:
                raise KafkaException(message.error())
    return records


def defects(shop: Shop, orders: list[Order]) -> Iterator[str]:
    records = shop.records()
    for order in orders:
        if shop.stored_order(order.id) != order.json():
            yield f"order {order.id}: its key is missing or wrong"
        values = records.get(order.id, [])
        if len(values) != 1:
            yield f"order {order.id}: it has {len(values)} records"
        elif values != [order.json()]:
            yield f"order {order.id}: its record is wrong"
        if shop.stored_receipt(order.id) != order.receipt():
            yield f"order {order.id}: its receipt is missing or wrong"


def audit(shop: Shop, orders: list[Order]) -> None:
    if not orders:
        raise ShopError("there is no order to audit")
    if found := list(defects(shop, orders)):
        raise ShopError("\n".join(["the audit has failed", *found]))
    log.info("Each of %d orders has its key, exactly one record, and its receipt.", len(set(orders)))


def soak(shop: Shop) -> None:
    stop = threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    shop.set_up()
    orders: list[Order] = []
    while not stop.is_set():
        order = Order(uuid.uuid4().hex, "apples", 1 + len(orders) % 9)
        shop.place(order)
        orders.append(order)
        print(order.json(), flush=True)
        # The second read comes from the cache.
        if any(shop.receipt(order.id) != order.receipt() for _ in range(2)):
            raise ShopError(f"order {order.id}: its receipt is wrong")
        time.sleep(0.5)
    audit(shop, orders)


def print_sales(shop: Shop) -> None:
    sales: Counter[str] = Counter()
    for values in shop.records().values():
        for order in map(json.loads, values):
            sales[order["item"]] += order["quantity"]
    for item, quantity in sales.most_common():
        print(quantity, item)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("env", type=Path, help="the file that `quorate app create` has printed")
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("setup", help="create the topic")
    order = commands.add_parser("order", help="place an order, and print it once it is acknowledged")
    order.add_argument("id")
    order.add_argument("item")
    order.add_argument("quantity", type=int)
    commands.add_parser("receipt", help="print the receipt of an order").add_argument("id")
    commands.add_parser("sales", help="add up the records of the topic")
    commands.add_parser("audit", help="check the orders that `order` has printed").add_argument("file", type=Path)
    commands.add_parser("soak", help="place orders until Ctrl-C or SIGTERM, and then audit them")
    arguments = parser.parse_args()
    if "id" in arguments and not re.fullmatch(r"[A-Za-z0-9-]{1,64}", arguments.id):
        parser.error("an id has 1 to 64 letters, digits and hyphens")
    if "quantity" in arguments and arguments.quantity < 1:
        parser.error("the quantity is at least 1")
    return arguments


def run(arguments: argparse.Namespace) -> None:
    try:
        shop = Shop(read_env(arguments.env))
    except (KeyError, ValueError) as error:
        raise ShopError(f"{arguments.env} is not the env file of an application: {error!r}") from error
    match arguments.command:
        case "setup":
            shop.set_up()
        case "order":
            order = Order(arguments.id, arguments.item, arguments.quantity)
            shop.place(order)
            print(order.json())
        case "receipt":
            print(shop.receipt(arguments.id), end="")
        case "sales":
            print_sales(shop)
        case "audit":
            try:
                orders = [Order(**json.loads(line)) for line in arguments.file.read_text().splitlines()]
            except (TypeError, ValueError) as error:
                raise ShopError(f"{arguments.file} has a line that is not an order: {error}") from error
            audit(shop, orders)
        case "soak":
            soak(shop)


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s", datefmt="%H:%M:%S")
    log.setLevel(logging.INFO)
    try:
        run(parse_arguments())
    except (ShopError, OSError) as failure:
        sys.exit(f"shop: {failure}")
