// The console of a SQL node: logs in, and follows the frames for the open page.

import { render } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { ConnectionBadge, Notice, Problem, Shell } from "../shared/layout";
import { Login } from "../shared/login";
import { useRoute } from "../shared/route";
import { useStream } from "../shared/stream";
import { ActivityPage } from "./activity";
import { headers, isLoggedIn, logIn, logOut } from "./api";
import { FeedPage } from "./feed";
import { Findings } from "./findings";
import type { Frame, Point } from "./frame";
import { NodesPage } from "./nodes";
import { extended, Overview } from "./overview";
import { QueryPage } from "./query";
import { RangesPage, selectionOf } from "./ranges";

const BRAND = { name: "SQL", icon: "/console/icon.svg" };
const CLUSTER_PAGES: [string, string][] = [
  ["overview", "Overview"],
  ["nodes", "Nodes"],
  ["ranges", "Ranges"],
];
const OWN_PAGES: [string, string][] = [
  ["activity", "Activity"],
  ["query", "Query"],
  ["feed", "Feed"],
];
const WELCOME = "Use a role of the database, such as postgres.";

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
  const wish = JSON.stringify(page === "ranges" ? { ranges: { ...selection, search } } : page);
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
      <ConnectionBadge connection={connection} />
      <span class="quiet user cut">{frame?.user}</span>
      <button type="button" onClick={() => leave(WELCOME)}>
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
      {cluster && page === "nodes" && <NodesPage cluster={cluster} />}
      {cluster && page === "ranges" && frame?.ranges && (
        <RangesPage ranges={frame.ranges} {...{ cluster, selection, search, setSearch }} />
      )}
      {page === "activity" && frame?.activity && <ActivityPage activity={frame.activity} />}
      {frame && <QueryPage frame={frame} isShown={page === "query"} />}
      {frame && <FeedPage frame={frame} isShown={page === "feed"} />}
    </Shell>
  );
}

render(<App />, document.body.appendChild(document.createElement("div")));
