// The playground of `quorate dev`.

import { render } from "preact";
import { Problem, Shell } from "../shared/layout";
import { useRoute } from "../shared/route";
import { hasToken, NO_TOKEN } from "./api";
import { DatabasePage } from "./database";
import { LivePage } from "./live";
import { StoriesPage } from "./stories";
import { TracePage } from "./trace";

const PAGES: [string, string][] = [
  ["", "Store"],
  ["database", "Database"],
  ["stories", "Stories"],
  ["trace", "Trace"],
];

function App() {
  const [page, item] = useRoute();
  return (
    <Shell name="playground" icon="/icon.svg" pages={PAGES} current={page}>
      <Page page={page} item={item} />
    </Shell>
  );
}

function Page({ page, item }: { page: string; item: string }) {
  if (page === "trace") return <TracePage />;
  if (hasToken && page === "database") return <DatabasePage />;
  if (hasToken) return page === "stories" ? <StoriesPage id={item} /> : <LivePage />;
  return (
    <>
      <div class="title">
        <h1>Playground</h1>
      </div>
      <Problem>{NO_TOKEN}</Problem>
    </>
  );
}

render(<App />, document.body.appendChild(document.createElement("div")));
