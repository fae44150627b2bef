"""psycopg 2: values in the text of statements, named cursors, COPY, notifications."""
import datetime, decimal, io, select, uuid
import psycopg2, psycopg2.extras

psycopg2.extras.register_uuid()
db = psycopg2.connect("")
cursor = db.cursor()
cursor.execute("create table t (id serial primary key, name text unique, price numeric(8, 2), at timestamptz, tags int[], data jsonb)")
moment = datetime.datetime(2026, 3, 1, 12, tzinfo=datetime.timezone.utc)
cursor.execute("insert into t values (default, %s, %s, %s, %s, %s) returning *",
               ("it's \\ é", decimal.Decimal("1.5"), moment, [1, None], psycopg2.extras.Json({"a": [1]})))
print(cursor.fetchall(), cursor.statusmessage)
print([tuple(column) + (column.table_column,) for column in cursor.description])
cursor.execute("select %s, %s, %s, length(%s)", (uuid.UUID(int=7), datetime.timedelta(1, 5), float("inf"), b"\0\xff"))
print(cursor.fetchone())
psycopg2.extras.execute_values(cursor, "insert into t (name) values %s", [(f"n{i}",) for i in range(9)])
cursor.copy_from(io.StringIO("copied\t2\n"), "t", columns=("name", "price"))
db.commit()
try:
    cursor.execute("insert into t (name) values ('n1')")
except psycopg2.errors.UniqueViolation as error:
    print(error.diag.constraint_name, error.diag.message_detail, db.get_transaction_status())
db.rollback()
db.set_session(isolation_level="serializable", readonly=True)
with db, db.cursor("named") as named:
    named.itersize = 4
    named.execute("select id, name from t where id in %s or id > 3 order by id", ((1, 2),))
    print(list(named))
db.reset()
db.autocommit = True
copied = io.StringIO()
cursor.copy_expert("copy t to stdout csv header", copied)
print(copied.getvalue())
cursor.execute("listen jobs")
with psycopg2.connect("") as sender:
    sender.cursor().execute("notify jobs, 'first'")
while not db.notifies and select.select([db], [], [], 60)[0]:
    db.poll()
print([(each.channel, each.payload, each.pid == sender.get_backend_pid()) for each in db.notifies])
