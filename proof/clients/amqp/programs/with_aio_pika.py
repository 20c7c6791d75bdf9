"""The check of aio-pika for clients.py. Its channels wait for confirms by default."""

import asyncio

import aio_pika
from aio_pika import ExchangeType, Message
from aio_pika.abc import AbstractChannel
from aio_pika.patterns import RPC
from common import PREFIX, URL, WAIT_SECONDS, same

MESSAGES = 500


async def check_concurrent_publishes(channel: AbstractChannel) -> None:
    queue = await channel.declare_queue(PREFIX)
    bodies = [b"%d" % number for number in range(MESSAGES)]
    await asyncio.gather(*(channel.default_exchange.publish(Message(body), PREFIX) for body in bodies))
    found = []
    async with queue.iterator() as messages:
        async for message in messages:
            async with message.process():
                found.append(message.body)
            if len(found) == MESSAGES:
                break
    same(sorted(found), sorted(bodies))
    same((await queue.delete()).message_count, 0)


async def check_routing(channel: AbstractChannel) -> None:
    source = await channel.declare_exchange(f"{PREFIX}.all", ExchangeType.FANOUT)
    by_headers = await channel.declare_exchange(f"{PREFIX}.headers", ExchangeType.HEADERS)
    await by_headers.bind(source)
    queue = await channel.declare_queue(exclusive=True)
    await queue.bind(by_headers, arguments={"x-match": "all", "format": "pdf", "pages": 2})
    for pages in 1, 2:
        await source.publish(Message(b"%d" % pages, headers={"format": "pdf", "pages": pages}), "")
    first = await queue.get()
    await first.nack()
    again = await queue.get(no_ack=True)
    same([(it.body, it.redelivered) for it in (first, again)], [(b"2", False), (b"2", True)])
    same(await queue.get(fail=False), None)


async def check_calls(channel: AbstractChannel) -> None:
    async def square(*, number: int) -> int:
        return number * number

    rpc = await RPC.create(channel)
    await rpc.register(f"{PREFIX}.square", square, auto_delete=True)
    squares = await asyncio.gather(*(rpc.call(f"{PREFIX}.square", {"number": number}) for number in range(10)))
    same(squares, [number * number for number in range(10)])
    await rpc.close()


async def main() -> None:
    async with await aio_pika.connect_robust(URL) as connection:
        for check in check_concurrent_publishes, check_routing, check_calls:
            async with connection.channel() as channel:
                await asyncio.wait_for(check(channel), WAIT_SECONDS)


if __name__ == "__main__":
    asyncio.run(main())
