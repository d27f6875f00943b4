// The console of a member: logs in if it must, and follows the member's frames.

import { render } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { messageOf } from "../shared/format";
import { Badge, ConnectionBadge, Problem, Shell } from "../shared/layout";
import { Login } from "../shared/login";
import { mayLeave, useRoute } from "../shared/route";
import { useStream } from "../shared/stream";
import { Actions } from "./actions";
import { callConsole, currentUser, headers, logIn, logOut, type Session } from "./api";
import { ConsulKeysPage } from "./consul/keys";
import { ServicesPage } from "./consul/services";
import { Findings, FirstFailure } from "./findings";
import { type Frame, isRoot, outage } from "./frame";
import { type History, useHistory } from "./history";
import { KeysPage } from "./keys/page";
import { LeasesPage } from "./leases";
import { MaintenancePage } from "./maintenance";
import { MembersPage } from "./members";
import { Overview } from "./overview";
import { UsersPage } from "./users/page";

const ICON = "/console/icon.svg";
const ANY = () => true;
const hasServices = (frame: Frame) => Boolean(frame.details?.services.count);
const PAGES: [page: string, title: string, isShown: (frame: Frame) => boolean][] = [
  ["", "Overview", ANY],
  ["members", "Members", ANY],
  ["keys", "Keys", ANY],
  ["leases", "Leases", ANY],
  ["users", "Users", isRoot],
  ["maintenance", "Maintenance", isRoot],
  ["services", "Services", hasServices],
  ["consul-keys", "Consul keys", hasServices],
];
const NEED_JSON_API = ["keys", "leases", "users", "maintenance"];
const NO_LOGIN = "Logins need the JSON API, which --enable-grpc-gateway turns on.";

function App() {
  const [session, setSession] = useState<Session>();
  const [problem, setProblem] = useState("");
  const refresh = useCallback(() => {
    callConsole<Session>("session").then(setSession, (error) => setProblem(messageOf(error)));
  }, []);
  const restart = useCallback(() => {
    setSession(undefined);
    setProblem("");
    refresh();
  }, [refresh]);
  useEffect(restart, [restart]);
  if (session && !session.needs_login) return <Console {...{ session, refresh, restart }} />;
  return (
    <Shell name="console" icon={ICON} pages={[]} current="">
      {session && (
        <Login
          note="This cluster has authentication on."
          obstacle={session.has_json_api ? undefined : NO_LOGIN}
          logIn={logIn}
          onDone={restart}
        />
      )}
      {!session && problem && (
        <Problem>Cannot open the console: {problem}. Reload the page.</Problem>
      )}
    </Shell>
  );
}

interface ConsoleProps {
  session: Session;
  /** Reads the session again, and keeps the page meanwhile. */
  refresh: () => void;
  restart: () => void;
}

function Console({ session, refresh, restart }: ConsoleProps) {
  const [page, item] = useRoute();
  const [frame, setFrame] = useState<Frame>();
  const connection = useStream<Frame>("/console/api/stream", useMemo(headers, []), (next) => {
    if (frame && frame.auth_revision !== next.auth_revision) refresh();
    setFrame(next);
  });
  const history = useHistory(frame);
  useEffect(() => {
    if (connection === "refused") restart();
  }, [connection, restart]);
  const pages = PAGES.filter(([, , isShown]) => (frame ? isShown(frame) : isShown === ANY));
  const current = pages.some(([known]) => known === page) ? page : "";
  const leave = () => {
    if (!mayLeave()) return;
    logOut();
    restart();
  };
  const [user, trouble] = [currentUser(), frame && connection === "live" && outage(frame)];
  const aside = (
    <>
      {trouble ? <Badge tone="bad">{trouble}</Badge> : <ConnectionBadge connection={connection} />}
      {user !== null && (
        <button type="button" title={`Logged in as ${user}`} onClick={leave}>
          Log out
        </button>
      )}
    </>
  );
  const titles = pages.map(([page, title]): [string, string] => [page, title]);
  return (
    <Shell name="console" icon={ICON} pages={titles} current={current} aside={aside}>
      {connection === "lost" && (
        <Problem>This member does not answer, so the page may be outdated.</Problem>
      )}
      {frame && (current === "" ? <Findings frame={frame} /> : <FirstFailure frame={frame} />)}
      {frame && <Page page={current} {...{ item, frame, session, history }} />}
      <Actions />
    </Shell>
  );
}

interface PageProps {
  page: string;
  item: string;
  frame: Frame;
  session: Session;
  history: History;
}

function Page({ page, item, frame, session, history }: PageProps) {
  if (!session.has_json_api && NEED_JSON_API.includes(page)) {
    return <Problem>This page needs the JSON API, which --enable-grpc-gateway turns on.</Problem>;
  }
  switch (page) {
    case "members":
      return <MembersPage frame={frame} hasJsonApi={session.has_json_api} />;
    case "keys":
      return <KeysPage item={item} frame={frame} readable={session.readable} />;
    case "leases":
      return <LeasesPage item={item} frame={frame} />;
    case "users":
      return <UsersPage frame={frame} />;
    case "maintenance":
      return <MaintenancePage frame={frame} />;
    case "services":
      return <ServicesPage item={item} frame={frame} />;
    case "consul-keys":
      return <ConsulKeysPage item={item} frame={frame} />;
    default:
      return <Overview frame={frame} history={history} />;
  }
}

render(<App />, document.body.appendChild(document.createElement("div")));
