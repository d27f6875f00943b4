// The members, and the actions that change them or move the leader.

import { age, count, counted } from "../shared/format";
import { Badge, Card, Notice, RoleBadge, Table } from "../shared/layout";
import { type Action, ActionButton, Field } from "./actions";
import { call, callConsole, toDecimal } from "./api";
import { type Frame, isRoot, type Member, nameOf, outage } from "./frame";

const LAG = "Lag: committed entries that are not applied yet";

export function MemberSummary({ frame }: { frame: Frame }) {
  const rows = frame.members.map((member) => [
    member.name || "not started",
    <Role key="role" member={member} />,
    <Address key="address" member={member} frame={frame} />,
    <Version key="version" member={member} />,
    age(member.process?.uptime_ms),
    count(member.status?.lag),
  ]);
  const columns = ["Member", "Role", "Address", "Version", "#Uptime", "#Lag"];
  return (
    <Card title="Members" span={8} note={LAG}>
      <Table label="members" columns={columns} rows={rows} isWide />
    </Card>
  );
}

export function MembersPage({ frame, hasJsonApi }: { frame: Frame; hasJsonApi: boolean }) {
  const [mayChange, disabled] = [isRoot(frame) && hasJsonApi, outage(frame) !== null];
  const rows = frame.members.map((member) => [
    <span key="name" class="lines">
      <b>{member.name || "not started"}</b> <code class="quiet">{member.id}</code>
    </span>,
    <Role key="role" member={member} />,
    <span key="address" class="lines">
      <Address member={member} frame={frame} />
      <small class="quiet">Peers: {member.peer_urls.join(", ")}</small>
    </span>,
    <Version key="version" member={member} />,
    age(member.process?.uptime_ms),
    ...(["term", "commit", "applied", "lag"] as const).map((it) => count(member.status?.[it])),
    ...(mayChange ? [<Buttons key="actions" {...{ member, frame, disabled }} />] : []),
  ]);
  const columns = ["Member", "Role", "Address", "Version", "#Uptime", "#Term", "#Commit"];
  columns.push("#Applied", "#Lag", ...(mayChange ? ["#Actions"] : []));
  return (
    <>
      <div class="title spread">
        <h1>{counted(frame.members.length, "member")}</h1>
        {mayChange && (
          <ActionButton disabled={disabled} action={add}>
            Add member
          </ActionButton>
        )}
      </div>
      <Notice>{mayChange && disabled && "Changes of members need a quorum."}</Notice>
      <Card title="Members" note={isRoot(frame) ? LAG : "Only the role root changes members"}>
        <Table label="members" columns={columns} rows={rows} isWide />
      </Card>
    </>
  );
}

function Address({ member, frame }: { member: Member; frame: Frame }) {
  const [url = "–"] = member.client_urls;
  const text = url.replace(/^http:\/\//, "");
  // Members choose their own URLs, so other schemes must not become links.
  const isLink = member.id !== frame.own && /^https?:\/\//.test(url);
  return (
    <span title={member.client_urls.join(", ")}>
      {isLink ? <a href={`${url}/console`}>{text}</a> : text}
    </span>
  );
}

function Version({ member: { process, status } }: { member: Member }) {
  if (process) return <span title={`Commit ${process.commit}`}>{process.version}</span>;
  const why = "It has no console";
  return status ? <span title={why}>unknown</span> : <span>–</span>;
}

function Role({ member: { status, is_voter, is_learner, is_connected } }: { member: Member }) {
  if (status)
    return <RoleBadge name={is_voter ? status.role : is_learner ? "learner" : "joining"} />;
  return is_connected ? (
    <Badge tone="warning">no status</Badge>
  ) : (
    <Badge tone="bad">unreachable</Badge>
  );
}

function Buttons({ member, frame, disabled }: { member: Member; frame: Frame; disabled: boolean }) {
  const common = { about: nameOf(frame, member.id), disabled };
  return (
    <span class="row actions">
      {member.is_voter && member.id !== frame.leader && (
        <ActionButton {...common} disabled={disabled || !member.status} action={() => lead(member)}>
          Make leader
        </ActionButton>
      )}
      {member.is_learner && (
        <ActionButton {...common} action={() => promote(member, common.about)}>
          Promote
        </ActionButton>
      )}
      <ActionButton {...common} action={() => remove(member, frame)}>
        Remove
      </ActionButton>
    </span>
  );
}

function lead({ id, name }: Member): Action {
  return {
    title: `Make ${name} the leader?`,
    body: <p>Writes pause until {name} has caught up and won the election.</p>,
    label: "Move the leader",
    effect: "changes",
    run: () => callConsole("leader", { to: id }).then(() => `${name} leads now.`),
  };
}

function promote({ id }: Member, name: string): Action {
  return {
    title: `Promote ${name}?`,
    body: <p>It will vote, and count towards the quorum. It must have caught up first.</p>,
    label: "Promote",
    effect: "changes",
    run: () =>
      call("cluster/member/promote", { ID: toDecimal(id) }).then(() => `${name} votes now.`),
  };
}

function remove({ id }: Member, frame: Frame): Action {
  const name = nameOf(frame, id);
  const voters = frame.members.filter((it) => it.is_voter && it.id !== id).length;
  const tolerated = Math.max(Math.floor((voters - 1) / 2), 0);
  return {
    title: `Remove ${name}?`,
    body: (
      <>
        <p>
          It stops, and can never return with its data. The cluster keeps {counted(voters, "voter")}
          , and survives {counted(tolerated, "failure")}.
        </p>
        <Notice>{id === frame.own && "It serves this page, so the page will stop working."}</Notice>
      </>
    ),
    label: "Remove",
    effect: "destroys",
    run: () => call("cluster/member/remove", { ID: toDecimal(id) }).then(() => `Removed ${name}.`),
  };
}

interface Listed {
  ID: string;
  name?: string;
  peerURLs: string[];
}

function add(): Action {
  return {
    title: "Add a member",
    body: (
      <>
        <Field label="Name" name="name" placeholder="m4" />
        <Field label="Peer URL" name="url" placeholder="https://10.0.0.4:2380" />
        <label class="row">
          <input type="checkbox" name="learner" /> Keep it a learner until I promote it
        </label>
      </>
    ),
    label: "Add",
    effect: "changes",
    run: async ({ field }) => {
      const name = field("name");
      if (!/^[\w.:-]+$/.test(name)) throw new Error("use letters, digits and . : _ - in the name");
      const peerURLs = field("url")
        .trim()
        .split(/\s*,\s*/);
      const request = { peerURLs, isLearner: field("learner") !== "" };
      const { member, members } = await call<{ member: Listed; members: Listed[] }>(
        "cluster/member/add",
        request,
      );
      const cluster = members.flatMap((it) =>
        it.peerURLs.map((url) => `${it.ID === member.ID ? name : (it.name ?? it.ID)}=${url}`),
      );
      const flags = [
        `--name=${name}`,
        `--initial-advertise-peer-urls=${member.peerURLs.join(",")}`,
        `--initial-cluster=${cluster.join(",")}`,
        "--initial-cluster-state=existing",
      ];
      return (
        <>
          <p>Added. Start it with an empty data directory, its own URLs, and these flags:</p>
          <pre class="text block">{flags.join(" \\\n")}</pre>
        </>
      );
    },
  };
}
