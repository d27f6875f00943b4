// Lists and revokes leases.

import { useCallback, useState } from "preact/hooks";
import { age, count, counted } from "../shared/format";
import { Card, Notice, Problem, Scroll, Table } from "../shared/layout";
import { type Action, ActionButton } from "./actions";
import { call, toHex } from "./api";
import { StaleNotice } from "./findings";
import { type Frame, outage } from "./frame";
import { linkTo, shown } from "./keys/bytes";
import { useRefreshed } from "./refresh";

/** Each listed lease costs a request. */
const BATCH = 25;
const KEYS_MAX = 100;
const REFRESH_MS = 5000;
const REST_FACTOR = 10;

interface Lease {
  TTL?: string;
  grantedTTL?: string;
  keys?: string[];
}

/** The JSON API takes the ID of a lease as a signed number. */
function decimal(id: string): string {
  return String(BigInt.asIntN(64, BigInt(`0x${id}`)));
}

export function LeasesPage({ item, frame }: { item: string; frame: Frame }) {
  const open = /^[\da-f]{1,16}$/.test(item) ? item : null;
  const version = `${frame.lease_count} ${Math.floor(frame.at_ms / REFRESH_MS)}`;
  return (
    <>
      <div class="title">
        <h1>{counted(frame.lease_count, "lease")}</h1>
      </div>
      {outage(frame) ? (
        <LocalLeases frame={frame} />
      ) : (
        <>
          {open !== null && (
            <Card title={`Lease ${open}`} note={<Revoke id={open} />}>
              <LeaseKeys key={open} id={open} version={version} />
            </Card>
          )}
          <Leases version={version} />
        </>
      )}
    </>
  );
}

/** Only the leader knows the remaining times, so this has the few leases of the frame. */
function LocalLeases({ frame }: { frame: Frame }) {
  if (!frame.details) return <Notice>Leases need a quorum.</Notice>;
  const rows = frame.details.leases.map(({ id, ttl_seconds, keys, has_more_keys }) => [
    <code key="id">{id}</code>,
    `${count(ttl_seconds)} s`,
    `${count(keys)}${has_more_keys ? "+" : ""}`,
  ]);
  return (
    <>
      <StaleNotice frame={frame} />
      <Card title="Leases" note={`${rows.length} of ${count(frame.lease_count)}`}>
        <Table
          label="leases"
          columns={["ID", "#Granted", "#Keys"]}
          rows={rows}
          empty="No leases."
        />
      </Card>
    </>
  );
}

function Leases({ version }: { version: string }) {
  const [filter, setFilter] = useState("");
  const [limit, setLimit] = useState(BATCH);
  const read = useCallback(async () => {
    const { leases = [] } = await call<{ leases?: { ID: string }[] }>("lease/leases", {});
    const ids = leases.map(({ ID }) => toHex(ID)).filter((id) => id.includes(filter));
    const times = ids
      .sort()
      .slice(0, limit)
      .map(async (id) => ({
        id,
        ...(await call<Lease>("lease/timetolive", { ID: decimal(id) })),
      }));
    return { listed: await Promise.all(times), hasMore: ids.length > limit };
  }, [filter, limit]);
  const { value, problem } = useRefreshed(read, version, REST_FACTOR);
  const rows = (value?.listed ?? []).map(({ id, TTL = 0, grantedTTL = 0 }) => [
    <a key="id" href={`#/leases/${id}`}>
      <code>{id}</code>
    </a>,
    `${count(Number(grantedTTL))} s`,
    age(Math.max(Number(TTL), 0) * 1000),
    <Revoke key="revoke" id={id} />,
  ]);
  const isDenied = problem?.includes("permission denied");
  return (
    <Card title="Leases">
      <label class="narrow">
        ID contains
        <input onInput={(event) => setFilter(event.currentTarget.value.trim().toLowerCase())} />
      </label>
      <Problem>{!isDenied && problem}</Problem>
      <Notice>
        {isDenied &&
          "Listing leases needs permission to read all their keys. Open a lease from one of your keys."}
      </Notice>
      <Table
        label="leases"
        columns={["ID", "#Granted", "#Remaining", "#Action"]}
        rows={rows}
        empty={value && "No leases."}
        isWide
      />
      {value?.hasMore && (
        <p>
          <button type="button" onClick={() => setLimit(limit + BATCH)}>
            Show more
          </button>
        </p>
      )}
    </Card>
  );
}

/** Without a version, as in a dialog, it reads once and has no links. */
function LeaseKeys({ id, version = "" }: { id: string; version?: string }) {
  const read = useCallback(
    () => call<Lease>("lease/timetolive", { ID: decimal(id), keys: true }),
    [id],
  );
  const { value, problem } = useRefreshed(read, version, REST_FACTOR);
  if (!value) return <Problem>{problem}</Problem>;
  if (Number(value.TTL) < 0) return <p class="quiet">This lease does not exist.</p>;
  const keys = value.keys ?? [];
  return (
    <div class="short">
      <p class="quiet">
        It has {counted(keys.length, "key")}, and expires in {age(Number(value.TTL ?? 0) * 1000)}{" "}
        unless it is renewed.
      </p>
      <Scroll label={`Keys of the lease${version && ` ${id}`}`}>
        <ul class="keys">
          {keys.slice(0, KEYS_MAX).map((key) => (
            <li key={key}>
              {version ? (
                <a href={linkTo(atob(key))}>{shown(atob(key))}</a>
              ) : (
                <code class="text">{shown(atob(key))}</code>
              )}
            </li>
          ))}
        </ul>
      </Scroll>
    </div>
  );
}

function Revoke({ id }: { id: string }) {
  const action = (): Action => ({
    title: `Revoke the lease ${id}?`,
    body: (
      <>
        <p>Its keys are deleted, and its owner loses the locks that it holds.</p>
        <LeaseKeys id={id} />
      </>
    ),
    label: "Revoke",
    effect: "destroys",
    run: () => call("lease/revoke", { ID: decimal(id) }).then(() => `Revoked the lease ${id}.`),
  });
  return (
    <ActionButton about={id} action={action}>
      Revoke
    </ActionButton>
  );
}
