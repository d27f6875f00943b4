// All services with their health, and one service with its instances.

import { HealthBadge } from "../console/consul/services";
import { count } from "../shared/format";
import { Card, Fact, Table } from "../shared/layout";
import {
  type Check,
  FAILING_CHECKS,
  healthBy,
  healthOf,
  type Instance,
  tally,
  worstFirst,
} from "./catalog";
import { useEach, useLive } from "./live";
import { Checks, link, meta, Title, usePage, words } from "./parts";

const COLUMNS = ["Service", "Health", "Tags", "#Instances", "#Passing", "#Warning", "#Critical"];

export function ServicesView() {
  const services = useLive<Record<string, string[]>>("catalog/services");
  const failing = useLive<Check[]>(FAILING_CHECKS);
  const health = healthBy("ServiceName", failing.value ?? []);
  const all = services.value
    ? worstFirst(Object.entries(services.value), ([name]) => health(name))
    : undefined;
  const { rows, controls } = usePage("services", all, (it) => it.flat());
  // No list of the API has the instances of all services, and an instance may have no check.
  const names = rows.map(([name]) => name);
  const each = useEach<Instance[]>("health/service/", names, services.answers + failing.answers);
  const cells = rows.map(([name, tags]) => {
    const instances = each.value?.get(name);
    const it = instances?.length ? tally(instances) : undefined;
    const badge = it && (
      <HealthBadge health={it.critical ? "critical" : it.warning ? "warning" : "passing"} />
    );
    const counts = [instances?.length, it?.passing, it?.warning, it?.critical].map(count);
    return [link("services", name), badge, words(tags), ...counts];
  });
  return (
    <>
      <Title text="Services" queries={[services, failing, each]} />
      <Card title="Instances by health">
        {controls}
        <Table label="services" columns={COLUMNS} rows={cells} isWide />
      </Card>
    </>
  );
}

export function ServiceView({ name }: { name: string }) {
  const live = useLive<Instance[]>(`health/service/${encodeURIComponent(name)}`);
  const all = live.value ? worstFirst(live.value, (it) => healthOf(it.Checks)) : undefined;
  const { rows, controls } = usePage("instances", all, ({ Node, Service }) => [
    Service.ID,
    Node.Node,
    Service.Address || Node.Address,
    Service.Tags,
  ]);
  return (
    <>
      <Title text={name} queries={[live]} />
      {controls}
      {rows.map((it) => (
        <InstanceCard key={JSON.stringify([it.Node.Node, it.Service.ID])} instance={it} />
      ))}
    </>
  );
}

function InstanceCard({ instance: { Node, Service, Checks: checks } }: { instance: Instance }) {
  const title = `${Service.ID} on ${Node.Node}`;
  return (
    <Card title={title} note={<HealthBadge health={healthOf(checks)} />}>
      <dl class="properties">
        <Fact name="Node" value={link("nodes", Node.Node)} />
        <Fact name="Address" value={Service.Address || Node.Address} />
        <Fact name="Port" value={Service.Port || "–"} />
        <Fact name="Tags" value={words(Service.Tags)} />
        <Fact name="Meta" value={meta(Service)} />
      </dl>
      <Checks label={`checks of ${title}`} checks={worstFirst(checks, (it) => it.Status)} />
    </Card>
  );
}
