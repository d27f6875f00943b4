// All services with their health, and one service with its instances.

import { HealthBadge } from "../console/consul/services";
import { count, counted } from "../shared/format";
import { Card, Fact, Table } from "../shared/layout";
import {
  type Check,
  FAILING_CHECKS,
  healthBy,
  healthOf,
  type Instance,
  tally,
  worse,
  worstFirst,
} from "./catalog";
import { useEach, useLive } from "./live";
import { sidecarOf, withoutSidecars } from "./mesh";
import { Checks, link, meta, Title, usePage, words } from "./parts";

const COLUMNS = [
  "Service",
  "Health",
  "Sidecars",
  "Tags",
  "#Instances",
  "#Passing",
  "#Warning",
  "#Critical",
];

export function ServicesView() {
  const services = useLive<Record<string, string[]>>("catalog/services");
  const failing = useLive<Check[]>(FAILING_CHECKS);
  const health = healthBy("ServiceName", failing.value ?? []);
  const tags = new Map(Object.entries(services.value ?? {}));
  // A sidecar appears in the row of its service.
  const family = (name: string) => [name, sidecarOf(name)].filter((member) => tags.has(member));
  const listed = worstFirst(withoutSidecars([...tags.keys()]), (name) =>
    family(name).map(health).reduce(worse),
  );
  const hasSidecars = listed.length < tags.size;
  const { rows, controls } = usePage("services", services.value ? listed : undefined, (name) =>
    [family(name), tags.get(name)].flat(),
  );
  // No list of the API has the instances of all services, and an instance may have no check.
  const names = rows.flatMap(family);
  const each = useEach<Instance[]>("health/service/", names, services.answers + failing.answers);
  const cells = rows.map((name) => {
    const instances = each.value?.get(name);
    const it = instances?.length ? tally(instances) : undefined;
    const badge = it && (
      <HealthBadge health={it.critical ? "critical" : it.warning ? "warning" : "passing"} />
    );
    const counts = [instances?.length, it?.passing, it?.warning, it?.critical].map(count);
    const sidecars = hasSidecars ? [sidecarsCell(name, each.value?.get(sidecarOf(name)))] : [];
    return [link("services", name), badge, ...sidecars, words(tags.get(name) ?? []), ...counts];
  });
  const columns = COLUMNS.filter((title) => hasSidecars || title !== "Sidecars");
  return (
    <>
      <Title text="Services" queries={[services, failing, each]} />
      <Card title="Instances by health">
        {controls}
        <Table label="services" columns={columns} rows={cells} isWide />
      </Card>
    </>
  );
}

function sidecarsCell(service: string, sidecars?: Instance[] | null) {
  if (!sidecars?.length) return "–";
  return (
    <span class="row">
      {link("services", sidecarOf(service), counted(sidecars.length, "sidecar"))}
      <HealthBadge health={healthOf(sidecars.flatMap((sidecar) => sidecar.Checks))} />
    </span>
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
  const destination = Service.Proxy?.DestinationServiceName;
  const upstreams = Service.Proxy?.Upstreams?.map(({ DestinationName, LocalBindPort }) =>
    LocalBindPort ? `${DestinationName} on port ${LocalBindPort}` : DestinationName,
  );
  return (
    <Card title={title} note={<HealthBadge health={healthOf(checks)} />}>
      <dl class="properties">
        <Fact name="Node" value={link("nodes", Node.Node)} />
        <Fact name="Address" value={Service.Address || Node.Address} />
        <Fact name="Port" value={Service.Port || "–"} />
        {destination && <Fact name="Proxy for" value={link("services", destination)} />}
        {destination && <Fact name="Upstreams" value={words(upstreams ?? [])} />}
        {Service.Connect?.Native && <Fact name="Mesh" value="native" />}
        <Fact name="Tags" value={words(Service.Tags)} />
        <Fact name="Meta" value={meta(Service)} />
      </dl>
      <Checks label={`checks of ${title}`} checks={worstFirst(checks, (it) => it.Status)} />
    </Card>
  );
}
