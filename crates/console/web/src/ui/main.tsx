// The page at /ui on Consul's port. It uses only Consul's API, because an agent may have no other.

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Actions } from "../console/actions";
import { decoded } from "../console/consul/services";
import { Shell } from "../shared/layout";
import { useRoute } from "../shared/route";
import { request, TOKEN } from "./api";
import { fragmentOf } from "./catalog";
import { IntentionsView } from "./intentions";
import { KeysView } from "./keys";
import { NodesView, NodeView } from "./nodes";
import { ServicesView, ServiceView } from "./services";
import { SessionsView } from "./sessions";

const PAGES: [page: string, title: string][] = [
  ["services", "Services"],
  ["nodes", "Nodes"],
  ["intentions", "Intentions"],
  ["keys", "Keys"],
  ["sessions", "Sessions"],
];

function App() {
  const [page, item] = useRoute();
  const [token, setToken] = useState(sessionStorage.getItem(TOKEN) ?? "");
  const [datacenter, setDatacenter] = useState("");
  // biome-ignore lint/correctness/useExhaustiveDependencies: another token may have the permission
  useEffect(() => {
    request<{ Config: { Datacenter: string } }>("agent/self").then(
      ({ value }) => setDatacenter(value?.Config.Datacenter ?? ""),
      // The views work without the name, and report their own problems.
      () => {},
    );
  }, [token]);
  const current = PAGES.some(([known]) => known === page) ? page : "services";
  const aside = <TokenForm token={token} onChange={setToken} />;
  // The key discards everything that an earlier token has read.
  return (
    <Shell name={datacenter} icon="/ui/icon.svg" pages={PAGES} current={current} aside={aside}>
      <View key={token} page={current} item={current === page ? item : ""} />
      <Actions />
    </Shell>
  );
}

function View({ page, item }: { page: string; item: string }) {
  const name = decoded(item);
  if (page === "intentions") return <IntentionsView />;
  if (page === "keys") return <KeysView item={item} />;
  if (page === "sessions") return <SessionsView key={name} id={name} />;
  if (page === "nodes") return name ? <NodeView key={name} name={name} /> : <NodesView />;
  return name ? <ServiceView key={name} name={name} /> : <ServicesView />;
}

function TokenForm({ token, onChange }: { token: string; onChange: (token: string) => void }) {
  const [typed, setTyped] = useState("");
  const submit = (event: Event) => {
    event.preventDefault();
    sessionStorage.setItem(TOKEN, typed.trim());
    onChange(typed.trim());
    setTyped("");
  };
  return (
    <form class="row token" onSubmit={submit}>
      <input
        type="password"
        aria-label="ACL token"
        placeholder={token ? "Token in use" : "ACL token"}
        autocomplete="off"
        pattern="[ -~]*"
        title="A token has only ASCII characters"
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
      <button type="submit">{token && !typed ? "Forget token" : "Use token"}</button>
    </form>
  );
}

history.replaceState(null, "", `/ui/${location.hash || fragmentOf(location.pathname)}`);
render(<App />, document.body.appendChild(document.createElement("div")));
