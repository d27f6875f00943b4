// The services in the registry, and their health.

import { count, counted } from "../shared/format";
import { Badge, Card, Table } from "../shared/layout";
import type { Services } from "./frame";

export function ServicesPage({ services }: { services: Services }) {
  const listed = services.listed.map(({ name, passing, warning, critical }) => [
    <span key="name" class="text">
      {name}
    </span>,
    <HealthBadge key="health" isCritical={critical > 0} isPassing={critical + warning === 0} />,
    count(passing),
    count(warning),
    count(critical),
  ]);
  const failing = services.failing.map(({ instance, node, check, is_critical, output }) => [
    instance,
    node,
    check,
    <HealthBadge key="health" isCritical={is_critical} isPassing={false} />,
    <code key="output" class="text">
      {output}
    </code>,
  ]);
  const note = listed.length < services.count && `The ${listed.length} least healthy services`;
  return (
    <>
      <div class="title">
        <h1>{counted(services.count, "service")}</h1>
      </div>
      <div class="grid">
        <Card title="Instances by health" note={note}>
          <Table
            label="services"
            columns={["Service", "Health", "#Passing", "#Warning", "#Critical"]}
            rows={listed}
          />
        </Card>
        <Card title="Failing checks">
          <Table
            label="checks"
            columns={["Instance", "Node", "Check", "Health", "Output"]}
            rows={failing}
            empty="All checks pass."
          />
        </Card>
      </div>
    </>
  );
}

function HealthBadge({ isCritical, isPassing }: { isCritical: boolean; isPassing: boolean }) {
  if (isPassing) return <Badge tone="good">passing</Badge>;
  return isCritical ? <Badge tone="bad">critical</Badge> : <Badge tone="warning">warning</Badge>;
}
