// The console of a SQL node: logs in, and follows the frames for the open page.

import { render } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { Actions } from "../console/actions";
import { Badge, ConnectionBadge, Notice, Problem, Shell } from "../shared/layout";
import { Login } from "../shared/login";
import { useRoute } from "../shared/route";
import { type Connection, useStream } from "../shared/stream";
import { ActivityPage } from "./activity";
import { headers, isLoggedIn, logIn, logOut } from "./api";
import { BackupsPage } from "./backups";
import { defaultDatabase } from "./databases";
import { EventsPage } from "./events";
import { FeedPage } from "./feed";
import { Findings } from "./findings";
import type { Frame, Point } from "./frame";
import { forgetQueries } from "./history";
import { NodesPage } from "./nodes";
import { extended, Overview } from "./overview";
import { QueryPage } from "./query";
import { RangesPage, selectionOf } from "./ranges";
import { Resources } from "./resources";
import { SchemaPage } from "./schema";
import { SettingsPage } from "./settings";
import { StatementsPage } from "./statements";

const BRAND = { name: "SQL", icon: "/console/icon.svg" };
const CLUSTER_PAGES: [string, string][] = [
  ["overview", "Overview"],
  ["nodes", "Nodes"],
  ["ranges", "Ranges"],
  ["events", "Events"],
  ["backups", "Backups"],
];
const OWN_PAGES: [string, string][] = [
  ["schema", "Schema"],
  ["statements", "Statements"],
  ["activity", "Activity"],
  ["query", "Query"],
  ["feed", "Feed"],
  ["settings", "Settings"],
];
/** The frames of the other pages have only the common part, like those of the query page. */
const STREAMED = ["overview", "activity"];
const WELCOME =
  "Use a role of the database. On a new local cluster, that is postgres with an empty password.";

function App() {
  // Without a note for the login, the user is logged in.
  const [note, setNote] = useState(isLoggedIn() ? null : WELCOME);
  const leave = useCallback((note: string) => {
    logOut();
    setNote(note);
  }, []);
  if (note === null) return <Console leave={leave} />;
  return (
    <Shell {...BRAND} pages={[]} current="">
      <Login note={note} logIn={logIn} onDone={() => setNote(null)} />
    </Shell>
  );
}

function Console({ leave }: { leave: (note: string) => void }) {
  const [wanted, item] = useRoute();
  const [frame, setFrame] = useState<Frame>();
  const [points, setPoints] = useState<Point[]>([]);
  const [search, setSearch] = useState("");
  const [cluster, selection] = [frame?.cluster, selectionOf(item)];
  const pages = frame && !cluster ? OWN_PAGES : [...CLUSTER_PAGES, ...OWN_PAGES];
  const home = pages === OWN_PAGES ? "query" : "overview";
  const page = pages.some(([known]) => known === wanted) ? wanted : home;
  const kind = STREAMED.includes(page) ? page : "query";
  const wish = JSON.stringify(page === "ranges" ? { ranges: { ...selection, search } } : kind);
  const receive = (frame: Frame) => {
    setFrame(frame);
    setPoints((points) => extended(points, frame.points ?? []));
  };
  const connection = useStream("/console/api/stream", useMemo(headers, []), receive, wish);
  useEffect(() => {
    if (connection === "refused") leave("Your login has ended.");
  }, [connection, leave]);
  const aside = (
    <>
      <Status connection={connection} frame={frame} />
      <span class="quiet user cut">{frame?.user}</span>
      <button
        type="button"
        onClick={() => {
          forgetQueries();
          leave(WELCOME);
        }}
      >
        Log out
      </button>
    </>
  );
  return (
    <Shell {...BRAND} pages={frame ? pages : []} current={page} aside={aside}>
      <Problem>
        {connection === "lost" && "This node does not answer, so the page may be outdated."}
      </Problem>
      {frame && <Findings frame={frame} />}
      <Notice>
        {page !== wanted &&
          CLUSTER_PAGES.some(([it]) => it === wanted) &&
          "The pages about the cluster need the role pg_monitor."}
      </Notice>
      {frame && cluster && page === "overview" && <Overview {...{ frame, cluster, points }} />}
      {cluster && page === "ranges" && frame?.ranges && (
        <RangesPage ranges={frame.ranges} {...{ cluster, selection, search, setSearch }} />
      )}
      {frame && <Page {...{ frame, page, item }} />}
      {frame && <QueryPage frame={frame} isShown={page === "query"} />}
      {frame && <FeedPage frame={frame} isShown={page === "feed"} />}
      <Actions />
    </Shell>
  );
}

/** The pages that keep nothing while another is open. */
function Page({ frame, page, item }: { frame: Frame; page: string; item: string }) {
  const [{ cluster, activity }, database] = [frame, defaultDatabase(frame)];
  return (
    <>
      {page === "nodes" && cluster && <NodesPage cluster={cluster} />}
      {page === "nodes" && <Resources />}
      {page === "events" && <EventsPage />}
      {page === "backups" && <BackupsPage database={database} />}
      {page === "schema" && <SchemaPage frame={frame} item={item} />}
      {page === "statements" && <StatementsPage id={item} />}
      {page === "activity" && activity && <ActivityPage activity={activity} database={database} />}
      {page === "settings" && <SettingsPage database={database} />}
    </>
  );
}

/** A working connection to the node does not mean that the cluster works. */
function Status({ connection, frame }: { connection: Connection; frame?: Frame }) {
  if (connection !== "live" || !frame?.health.unavailable)
    return <ConnectionBadge connection={connection} />;
  const { unavailable: _, ...others } = frame.health;
  return (
    <span role="status">
      <Badge tone="bad">{Object.values(others).some(Boolean) ? "Partly down" : "No quorum"}</Badge>
    </span>
  );
}

render(<App />, document.body.appendChild(document.createElement("div")));
