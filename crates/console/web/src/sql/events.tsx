// What the nodes have seen lately.

import { useState } from "preact/hooks";
import { counted } from "../shared/format";
import { Badge } from "../shared/layout";
import { moment, Search, text } from "./parts";
import { Listing, useReport } from "./reads";

const NODES_NAMED_MAX = 6;

interface Seen {
  at_ms: number;
  event: { topic: string; text: string; is_trouble: boolean };
  nodes: number[];
}

export function EventsPage() {
  const [search, setSearch] = useState("");
  const { value, problem } = useReport<Seen[]>({ events: {} });
  const matches = ({ event }: Seen) =>
    `${event.topic} ${event.text}`.toLowerCase().includes(search);
  return (
    <>
      <div class="title spread">
        <h1>Events</h1>
        <Search label="Find events" onSearch={setSearch} />
      </div>
      <Listing
        title="Recent events"
        note="From the memory of the nodes that answer"
        read={{ value: value?.filter(matches), problem }}
        columns={["Time", "About", "Event", "#Seen by nodes"]}
        empty="No event matches."
        row={({ at_ms, event, nodes }) => [
          moment(at_ms),
          <Badge key="topic" tone={event.is_trouble ? "bad" : "plain"}>
            {event.topic}
          </Badge>,
          text(event.text),
          nodes.length > NODES_NAMED_MAX ? counted(nodes.length, "node") : nodes.join(", "),
        ]}
      />
    </>
  );
}
