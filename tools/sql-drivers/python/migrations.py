"""Repeats the table `work` through psycopg, and prints each failure. See tests/sql/suite/migrations.rs."""

import contextlib

import psycopg

with psycopg.connect(autocommit=True) as connection:
    work = connection.execute("SELECT name, text FROM work").fetchall()
    report = "UPDATE clients SET rounds = rounds + 1 WHERE name = 'psycopg' RETURNING rounds, phase"
    phase = "busy"
    while phase != "last":
        rounds, phase = connection.execute(report).fetchone()
        for name, text in work:
            text = text.replace("$1", "%s").replace("ROUND", str(rounds))
            try:
                with connection.transaction() if name == "block" else contextlib.nullcontext():
                    connection.execute(text, [rounds % 20])
            except psycopg.Error as error:
                print("psycopg", phase, name, error.sqlstate)
