// Which service may call which, and the intentions that decide it.

import { ActionButton } from "../console/actions";
import { Badge, Card, Scroll, Table } from "../shared/layout";
import { change, creation, deletion } from "./intention-changes";
import { useLive } from "./live";
import {
  ANY,
  describe,
  type Intention,
  Intentions,
  type Pair,
  participants,
  type Verdict,
} from "./mesh";
import { Title, text, usePage } from "./parts";

const SOURCES_MAX = 12;
const DESTINATIONS_MAX = 8;
const COLUMNS = ["Source", "Destination", "Action", "Description", "Change"];

interface Rules {
  known: Intentions;
  /** For calls that no intention covers. */
  fallback: Verdict;
}

export function IntentionsView() {
  const live = useLive<Intention[]>("connect/intentions");
  const services = useLive<Record<string, string[]>>("catalog/services");
  const known = new Intentions(live.value ?? []);
  const names = participants(Object.keys(services.value ?? {}), live.value ?? []);
  return (
    <>
      <Title text="Intentions" queries={[live, services]} />
      {live.defaultPolicy && (
        <Calls names={names} rules={{ known, fallback: live.defaultPolicy }} />
      )}
      {live.value && <List all={live.value} known={known} />}
    </>
  );
}

function Calls({ names, rules }: { names: string[]; rules: Rules }) {
  const sources = usePage("sources", names, (name) => [name], SOURCES_MAX);
  const destinations = usePage("destinations", names, (name) => [name], DESTINATIONS_MAX);
  const label = (name: string) => (name === ANY ? "any other" : name);
  return (
    <Card title="Who may call whom" note={`Without an intention: ${rules.fallback}`}>
      <div class="controls-apart">
        {sources.controls}
        {destinations.controls}
      </div>
      <Scroll label="Table of calls">
        <table class="wide calls">
          <thead>
            <tr>
              <th scope="col">From ↓ to →</th>
              {destinations.rows.map((name) => (
                <th key={name} scope="col">
                  {text(label(name))}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {sources.rows.map((SourceName) => (
              <tr key={SourceName}>
                <th scope="row">{text(label(SourceName))}</th>
                {destinations.rows.map((DestinationName) => (
                  <td key={DestinationName} data-label={`to ${label(DestinationName)}`}>
                    <Decision pair={{ SourceName, DestinationName }} rules={rules} />
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </Scroll>
      <p class="quiet">
        A framed cell has its own intention. The others follow a wildcard or the default. Press a
        cell to change it. This table uses only the intentions that your token may read.
      </p>
    </Card>
  );
}

function Decision({ pair, rules: { known, fallback } }: { pair: Pair; rules: Rules }) {
  const [own, deciding] = [known.exact(pair), known.deciding(pair)];
  const verdict = deciding?.Action ?? fallback;
  const origin = deciding ? `The intention ${describe(deciding)}` : "The default";
  const reason = `${origin} ${verdict === "allow" ? "allows" : "denies"} these calls.`;
  return (
    <span class={`decision ${verdict} ${own ? "own" : ""}`} title={reason}>
      <ActionButton
        about={describe(pair)}
        action={() => change(own ?? { ...pair, Action: verdict }, reason)}
      >
        {verdict}
      </ActionButton>
    </span>
  );
}

function List({ all, known }: { all: Intention[]; known: Intentions }) {
  const { rows, controls } = usePage("intentions", all, (intention) => [
    describe(intention),
    intention.Action,
    intention.Description,
  ]);
  const cells = rows.map((intention) => [
    text(intention.SourceName),
    text(intention.DestinationName),
    <Badge key="action" tone={intention.Action === "allow" ? "good" : "bad"}>
      {intention.Action}
    </Badge>,
    text(intention.Description || "–"),
    <span key="change" class="row">
      <ActionButton about={describe(intention)} action={() => change(intention)}>
        Edit
      </ActionButton>
      <ActionButton about={describe(intention)} action={() => deletion(intention)}>
        Delete
      </ActionButton>
    </span>,
  ]);
  return (
    <Card title="All intentions" note="The first match decides">
      <div class="controls-apart">
        {controls}
        <ActionButton action={() => creation(known)}>New intention</ActionButton>
      </div>
      <Table label="intentions" columns={COLUMNS} rows={cells} isWide />
    </Card>
  );
}
