"""Read all trades up to the end of a Kafka topic, and print the volume of each symbol.

    python examples/kafka_volume.py 127.0.0.1:9092 exchange.trades

Busted trades are subtracted, and so are the trades that a restore has lost.
"""

import argparse
import json
import sys
from collections import Counter
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, TopicPartition


def read_trades(consumer: Consumer, topic: str) -> list[dict[str, Any]]:
    topics = consumer.list_topics(timeout=30).topics
    if topic not in topics:
        sys.exit(f"there is no topic {topic}: choose one of {', '.join(sorted(topics))}")
    unread = set(topics[topic].partitions)
    consumer.assign([TopicPartition(topic, partition, 0) for partition in unread])
    kept: dict[int | None, list[dict[str, Any]]] = {partition: [] for partition in unread}
    while unread:
        if (message := consumer.poll()) is None:
            continue
        if error := message.error():
            if error.code() != KafkaError._PARTITION_EOF:
                raise KafkaException(error)
            unread.discard(message.partition())
            continue
        record, records = json.loads(message.value() or b""), kept[message.partition()]
        if record["type"] == "ExchangeRestored":
            records[:] = [each for each in records if each["event_seq"] <= record["last_event_seq"]]
        elif record["type"] in ("Trade", "TradeBusted"):
            records.append(record)
    return [record for records in kept.values() for record in records]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("brokers")
    parser.add_argument("topic")
    options = parser.parse_args()
    consumer = Consumer(
        {
            "bootstrap.servers": options.brokers,
            "group.id": "volume",
            "isolation.level": "read_committed",  # Java's default also shows aborted records
            "enable.auto.commit": False,
            "enable.partition.eof": True,
        }
    )
    volume: Counter[str] = Counter()
    for record in read_trades(consumer, options.topic):
        volume[record["symbol"]] += record["quantity"] * (1 if record["type"] == "Trade" else -1)
    consumer.close()
    for symbol, shares in sorted(volume.items()):
        print(symbol, shares)


if __name__ == "__main__":
    main()
