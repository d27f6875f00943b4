"""Uses the server in the PG… variables as an application with psycopg would."""

import datetime as dt
import threading
import uuid
from decimal import Decimal

import psycopg

ROW = (
    "it's grün", Decimal("12.50"), dt.datetime(2024, 2, 29, 12, 0, 0, 1, dt.UTC),
    dt.timedelta(days=1, seconds=2), uuid.uuid4(), b"\0\xff", [1, None, 3], 0.1, True,
)
COLUMNS = "name, price, at, span, token, data, sizes, weight, sold"

with psycopg.connect(autocommit=True, channel_binding="require") as db:
    db.execute("""CREATE TABLE items (id serial PRIMARY KEY, name text UNIQUE, price numeric(8, 2),
        at timestamptz, span interval, token uuid, data bytea, sizes int[], weight float8, sold bool)""")
    for mark, binary in [("%t", False), ("%b", True)]:
        with db.transaction(force_rollback=True):
            db.execute(f"INSERT INTO items ({COLUMNS}) VALUES ({', '.join([mark] * len(ROW))})", ROW)
            assert db.execute(f"SELECT {COLUMNS} FROM items", binary=binary).fetchall() == [ROW]

    with db.transaction():
        db.cursor().executemany("INSERT INTO items (name) VALUES (%s)", [(f"a{n}",) for n in range(50)])
        try:
            with db.transaction():
                db.execute("INSERT INTO items (name) VALUES ('a1')")
            raise AssertionError("a duplicate was accepted")
        except psycopg.errors.UniqueViolation as error:
            assert error.diag.constraint_name == "items_name_key"
        with db.cursor().copy(f"COPY items ({COLUMNS}) FROM STDIN") as copy:
            copy.write_row(ROW)
        with db.cursor("named") as cursor:
            cursor.itersize = 7
            assert len(list(cursor.execute("SELECT id FROM items WHERE id > %s", [0]))) == 51

    assert psycopg.types.TypeInfo.fetch(db, "uuid").array_oid == 2951
    threading.Timer(0.5, db.cancel_safe).start()
    try:
        db.execute("SELECT pg_sleep(60)")
    except psycopg.errors.QueryCanceled:
        print("passed")
