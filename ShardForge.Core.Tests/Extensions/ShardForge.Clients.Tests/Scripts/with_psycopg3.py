"""psycopg 3: parameters and results in both formats, prepared statements, pipelines, binary COPY."""
import datetime, decimal, uuid
import psycopg
from psycopg.types import TypeInfo
from psycopg.types.json import Jsonb

db = psycopg.connect("", autocommit=True, prepare_threshold=0)
db.prepared_max = 3
db.execute("create table t (id int primary key, name text, price numeric)")
values = [1, 2**40, 10**30, 1.5, True, b"\0", decimal.Decimal("-0.010"), datetime.date(2026, 1, 2), datetime.time(3, 4),
          datetime.datetime(2026, 1, 2, 3), datetime.timedelta(1, 2), uuid.UUID(int=9), [1, None], Jsonb({"a": 1}), "é"]
for form in "tb":
    print(db.execute("select " + ", ".join(["%" + form] * len(values)), values, binary=form == "b").fetchone())
cursor = db.cursor()
cursor.executemany("insert into t values (%s, %s, %s)", [(i, f"n{i}", i / 2) for i in range(5)])
try:
    cursor.executemany("insert into t values (%s)", [[10], [1]])
except psycopg.Error as error:
    # Where the error comes before psycopg has sent its Sync, it reports the aborted pipeline, with the error as its context.
    print(error.sqlstate or error.__context__.sqlstate)
with db.transaction():
    with cursor.copy("copy t from stdin binary") as copy:
        copy.set_types(["int4", "text", "numeric"])
        copy.write_row((20, None, decimal.Decimal("2.50")))
    with db.transaction(force_rollback=True):
        db.execute("delete from t")
    with db.cursor("named") as named:
        named.execute("select * from t where id > %s order by id", [1])
        print([column.name for column in named.description], named.fetchmany(2), named.fetchall())
with cursor.copy("copy t to stdout") as copy:
    print(list(copy.rows()))
print(TypeInfo.fetch(db, "int8"))
