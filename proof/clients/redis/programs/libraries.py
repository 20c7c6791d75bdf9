"""Python's clients for clients.py and jobs.py, which describe the arguments.

Each function imports its library, so that only that one must be installed.
"""

import datetime
import os
import sys
import time
from typing import Any

URL = os.environ["REDIS_URL"]
PREFIX = os.environ["PREFIX"]
WAIT_SECONDS = 60


def same(found: object, expected: object) -> None:
    assert found == expected, f"found {found!r}, expected {expected!r}"


def check_celery() -> None:
    from celery import Celery, chord
    from celery.contrib.testing.worker import start_worker

    app = Celery(broker=URL, backend=URL)
    app.conf.task_default_queue = PREFIX

    @app.task(bind=True)
    def square(task: Any, number: int) -> int:
        if number == 3 and not task.request.retries:
            raise task.retry(countdown=0.1)
        return number * number

    @app.task
    def total(numbers: list[int]) -> int:
        return sum(numbers)

    with start_worker(app, perform_ping_check=False, shutdown_timeout=WAIT_SECONDS):
        same(chord(square.s(it) for it in range(10))(total.s()).get(WAIT_SECONDS), 285)
        same(type(total.delay(None).get(WAIT_SECONDS, propagate=False)), TypeError)
        same(len(app.control.ping(timeout=WAIT_SECONDS, limit=1)), 1)


def check_rq() -> None:
    from redis import Redis
    from rq import Queue, Retry, Worker

    queue = Queue(PREFIX, connection=Redis.from_url(URL))
    first = queue.enqueue("math.factorial", 5)
    dependent = queue.enqueue("math.factorial", 6, depends_on=first)
    scheduled = queue.enqueue_in(datetime.timedelta(0), "math.factorial", 3)
    failing = queue.enqueue("math.factorial", -1, retry=Retry(1))
    Worker([queue], connection=queue.connection).work(burst=True, with_scheduler=True)
    same([job.return_value() for job in (first, dependent, scheduled)], [120, 720, 6])
    same(queue.failed_job_registry.get_job_ids(), [failing.id])


def check_dramatiq() -> None:
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker
    from dramatiq.results import Results
    from dramatiq.results.backends import RedisBackend

    broker = RedisBroker(url=URL, namespace=PREFIX)
    broker.add_middleware(Results(backend=RedisBackend(url=URL)))
    dramatiq.set_broker(broker)
    calls = []

    @dramatiq.actor(store_results=True, min_backoff=50, max_backoff=100)
    def square(number: int) -> int:
        calls.append(number)
        if number == 3 and calls.count(3) == 1:
            raise RuntimeError("on purpose")
        return number * number

    worker = dramatiq.Worker(broker, worker_timeout=100)
    worker.start()
    messages = [square.send_with_options(args=(it,), delay=10 * it or None) for it in range(10)]
    same(sum(it.get_result(block=True, timeout=1000 * WAIT_SECONDS) for it in messages), 285)
    broker.join("default", timeout=1000 * WAIT_SECONDS)
    worker.stop()
    same(len(calls), 11)


def check_django() -> None:
    from django.conf import settings
    from django_redis.cache import RedisCache

    settings.configure()
    cache = RedisCache(URL, {"KEY_PREFIX": PREFIX})
    pages = {f"page:{it}": {"number": it} for it in range(300)}
    cache.set_many(pages)
    same(cache.get_many(pages), pages)
    cache.delete_pattern("page:*")
    same(cache.get_many(pages), {})
    same([cache.add("hits", 1), cache.add("hits", 2), cache.incr("hits", 4)], [True, False, 5])
    same([cache.persist("hits"), cache.ttl("hits"), cache.pexpire("hits", 50)], [True, None, True])
    time.sleep(0.1)
    same(cache.get("hits"), None)
    with cache.lock("lock", timeout=WAIT_SECONDS):
        same(cache.lock("lock").acquire(blocking=False), False)
    same(cache.lock("lock").locked(), False)


def check_limits() -> None:
    from limits import parse, storage, strategies

    limit = parse("5/day")
    for name, strategy in strategies.STRATEGIES.items():
        limiter = strategy(storage.storage_from_string(URL))
        same([limiter.hit(limit, PREFIX, name) for _ in range(6)], [True] * 5 + [False])
        same(limiter.get_window_stats(limit, PREFIX, name).remaining, 0)
        limiter.clear(limit, PREFIX, name)
        same(limiter.hit(limit, PREFIX, name), True)


def celery_jobs(role: str) -> None:
    from celery import Celery
    from kombu.exceptions import OperationalError
    from redis import RedisError

    app = Celery(broker=URL)
    app.conf.update(task_acks_late=True, broker_connection_max_retries=None, broker_channel_error_retry=True)

    @app.task
    def report(job: str) -> None:
        os.write(1, job.encode())

    if role == "work":
        app.worker_main(["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"])
        return
    for job in sys.stdin:
        while True:
            try:
                report.delay(job)
                break
            # Kombu can raise AttributeError while it reconnects.
            except (OperationalError, RedisError, AttributeError) as error:
                print(error, file=sys.stderr)
                time.sleep(0.1)
        os.write(1, job.encode())


CHECKS = {
    "celery": check_celery,
    "rq": check_rq,
    "dramatiq": check_dramatiq,
    "django-redis": check_django,
    "limits": check_limits,
}

if __name__ == "__main__":
    if sys.argv[1] in ("produce", "work"):
        celery_jobs(sys.argv[1])
    else:
        CHECKS[sys.argv[1]]()
