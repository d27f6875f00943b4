"""Times the reflection of 1,000 tables: reflect.py QUORATE_URL POSTGRESQL_URL.

Both databases must be empty, or come from an earlier run. Needs SQLAlchemy, and psql and pg_dump 18.
"""

import statistics
import subprocess
import sys
import time

import psycopg
import sqlalchemy

TABLES = 1000
PAIRS = 3


def create(url: str) -> None:
    with psycopg.connect(url, autocommit=True) as connection:
        for n in range(TABLES):
            connection.execute(
                f"""CREATE TABLE IF NOT EXISTS t{n} (
                    id serial PRIMARY KEY, parent int REFERENCES t{n // 2}, name varchar(80) NOT NULL UNIQUE,
                    price numeric(8, 2) CHECK (price > 0), made timestamptz DEFAULT now(), notes jsonb);
                CREATE INDEX IF NOT EXISTS i{n} ON t{n} (parent, made);
                COMMENT ON COLUMN t{n}.price IS 'Without tax'"""
            )
        connection.execute("ANALYZE")


def with_sqlalchemy(url: str) -> None:
    engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: psycopg.connect(url))
    metadata = sqlalchemy.MetaData()
    metadata.reflect(engine)
    assert len(metadata.tables) == TABLES
    engine.dispose()


def with_psql(url: str) -> None:
    assert subprocess.check_output(["psql", "-Xc", r"\d t*[0-9]", url]).count(b"PRIMARY KEY") == TABLES


def with_pg_dump(url: str) -> None:
    assert subprocess.check_output(["pg_dump", "-s", url]).count(b"FOREIGN KEY") == TABLES


def with_information_schema(url: str) -> None:
    with psycopg.connect(url) as connection:
        for n in range(TABLES):
            query = "SELECT * FROM information_schema.columns WHERE table_name = %s"
            assert connection.execute(query, [f"t{n}"]).rowcount == 6


def main(ours: str, theirs: str) -> None:
    create(ours)
    create(theirs)
    for reflect in [with_sqlalchemy, with_psql, with_pg_dump, with_information_schema]:
        seconds: dict[str, list[float]] = {ours: [], theirs: []}
        for url in [ours, theirs] * PAIRS:
            began = time.monotonic()
            reflect(url)
            seconds[url].append(time.monotonic() - began)
        quorate, postgresql = map(statistics.median, seconds.values())
        print(f"{reflect.__name__}: {quorate:.2f} s / {postgresql:.2f} s = {quorate / postgresql:.2f}")


if __name__ == "__main__":
    main(*sys.argv[1:])
