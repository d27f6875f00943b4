// The console of a member: logs in if it must, and follows the member's frames.

import { render } from "preact";
import { useCallback, useEffect, useMemo, useState } from "preact/hooks";
import { messageOf } from "../shared/format";
import { ConnectionBadge, Problem, Shell } from "../shared/layout";
import { useRoute } from "../shared/route";
import { useStream } from "../shared/stream";
import { headers, isLoggedIn, logOut, readSession, type Session } from "./api";
import type { Frame } from "./frame";
import { KeysPage } from "./keys/page";
import { Login } from "./login";
import { Overview } from "./overview";
import { ServicesPage } from "./services";
import { type Sample, withSample } from "./traffic";

const ICON = "/console/icon.svg";

function App() {
  const [session, setSession] = useState<Session>();
  const [problem, setProblem] = useState("");
  const restart = useCallback(() => {
    setSession(undefined);
    readSession().then(setSession, (error) => setProblem(messageOf(error)));
  }, []);
  useEffect(restart, [restart]);
  if (session && !session.needs_login) return <Console session={session} restart={restart} />;
  return (
    <Shell name="console" icon={ICON} pages={[]} current="">
      {session && <Login hasJsonApi={session.has_json_api} onDone={restart} />}
      {!session && problem && (
        <Problem>Cannot open the console: {problem}. Reload the page.</Problem>
      )}
    </Shell>
  );
}

function Console({ session, restart }: { session: Session; restart: () => void }) {
  const [page, item] = useRoute();
  const [frame, setFrame] = useState<Frame>();
  const [samples, setSamples] = useState<Sample[]>([]);
  const connection = useStream<Frame>("/console/api/stream", useMemo(headers, []), (frame) => {
    setFrame(frame);
    setSamples((samples) => withSample(samples, frame));
  });
  useEffect(() => {
    if (connection === "refused") restart();
  }, [connection, restart]);
  const services = frame?.details?.services;
  const pages: [string, string][] = [
    ["", "Overview"],
    ["keys", "Keys"],
  ];
  if (services?.count) pages.push(["services", "Services"]);
  const current = pages.some(([known]) => known === page) ? page : "";
  const leave = () => {
    logOut();
    restart();
  };
  const aside = (
    <>
      <ConnectionBadge connection={connection} />
      {isLoggedIn() && (
        <button type="button" onClick={leave}>
          Log out
        </button>
      )}
    </>
  );
  return (
    <Shell name="console" icon={ICON} pages={pages} current={current} aside={aside}>
      {connection === "lost" && (
        <Problem>This member does not answer, so the page may be outdated.</Problem>
      )}
      {frame && current === "" && <Overview frame={frame} samples={samples} />}
      {frame && current === "keys" && (
        <KeysPage item={item} revision={frame.store.revision} hasJsonApi={session.has_json_api} />
      )}
      {services && current === "services" && <ServicesPage services={services} />}
    </Shell>
  );
}

render(<App />, document.body.appendChild(document.createElement("div")));
