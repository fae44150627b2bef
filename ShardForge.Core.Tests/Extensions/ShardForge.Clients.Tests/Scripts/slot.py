# slot.py CONNINFO LSN FILE: writes the messages of the slot s up to a position into a file, as pg_recvlogical does.
import select
import sys

import psycopg2.extras

high, low = (int(half, 16) for half in sys.argv[2].split("/"))
cursor = psycopg2.connect(sys.argv[1], connection_factory=psycopg2.extras.LogicalReplicationConnection).cursor()
cursor.start_replication("s", options={"proto_version": "1", "publication_names": "p"})
with open(sys.argv[3], "wb", buffering=0) as file:
    while cursor.wal_end < (high << 32) + low:
        if message := cursor.read_message():
            file.write(message.payload + b"\n")
            cursor.send_feedback(flush_lsn=message.data_start, force=True)
        else:
            select.select([cursor], [], [], 1)
