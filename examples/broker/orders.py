#!/usr/bin/python3
"""Sends three orders while nobody receives, then fetches them. Usage: orders.py [HOST:PORT [ADDRESS]]"""

import sys

from proton import Message
from proton.utils import BlockingConnection

url = sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:5673"
address = sys.argv[2] if len(sys.argv) > 2 else "orders"
connection = BlockingConnection(url, timeout=30)

sender = connection.create_sender(address, name="send")
for number in range(3):
    sender.send(Message(body=f"order {number}", durable=True))
print("the broker accepted 3 orders")

receiver = connection.create_receiver(address, name="receive")
for _ in range(3):
    print("received", receiver.receive().body)
    receiver.accept()
receiver.close()
connection.close()
