// The health and the traffic of each version, for the fleet or for one service.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { ServiceHealth } from "../api/types";
import { plural } from "../format";
import { matcher } from "../logs/search";
import { Card, Empty, PAGE } from "../parts/Layout";
import { Verbatim } from "../parts/Text";
import { COLUMNS, VersionRows } from "./VersionRows";

/** Milliseconds between two reads. No event announces new figures. */
export const LIVE = 2000;
const MOST_ENVOYS = 3;

const hasTraffic = ({ versions }: ServiceHealth) => versions.some((it) => it.share != null);
const isCounted = ({ versions }: ServiceHealth) => versions.some((it) => it.health !== "not_counted");
const isTroubled = ({ needs_person, versions }: ServiceHealth) =>
  needs_person.length > 0 || versions.some((it) => it.health === "failing");
/** Services are not ordered by their rates, because rows would then change places all the time. */
const rank = (service: ServiceHealth) => (isTroubled(service) ? 0 : hasTraffic(service) ? 1 : 2);
const searchable = ({ service, versions }: ServiceHealth) =>
  [service, ...versions.flatMap((it) => [it.version, it.health, it.guard])].join(" ");

/** Shows the `first` services until the user asks for more. */
export function FleetTraffic({ all, search, first }: { all: ServiceHealth[]; search: string; first: number }) {
  const [pages, setPages] = useState(0);
  const matches = matcher(search);
  const found = all.filter((it) => matches(searchable(it))).toSorted((a, b) => rank(a) - rank(b));
  const shown = found.slice(0, first + pages * PAGE);
  return (
    <TrafficCard services={shown} named>
      {found.length === 0 && <Empty>No service matches the filter.</Empty>}
      {found.length > shown.length && (
        <button onClick={() => setPages(pages + 1)}>Show more services ({found.length} total)</button>
      )}
    </TrafficCard>
  );
}

/** `named` adds a heading for each service. */
export function TrafficCard(props: { services: ServiceHealth[]; named?: boolean; children?: ComponentChildren }) {
  const { services, named, children } = props;
  const uncounted = [...new Set(services.flatMap((it) => it.uncounted_envoys))];
  return (
    <Card title="Live traffic" aside={<small>Charts show the last 5 minutes</small>}>
      {uncounted.length > 0 && <Uncounted envoys={uncounted} />}
      {services.length > 0 && (
        <table class="traffic">
          <thead>
            <tr>
              {COLUMNS.map((column) => (
                <th scope="col">{column}</th>
              ))}
            </tr>
          </thead>
          {services.map((service) => (
            <tbody key={service.service}>
              {named && <ServiceHeading service={service} />}
              {service.versions.map((version) => (
                <VersionRows key={version.version} {...{ service, version }} />
              ))}
            </tbody>
          ))}
        </table>
      )}
      {children}
    </Card>
  );
}

function ServiceHeading({ service }: { service: ServiceHealth }) {
  return (
    <tr class="service">
      <th scope="rowgroup" colSpan={COLUMNS.length}>
        <a href={`#/release/${service.service}`}>{service.service}</a>{" "}
        {isCounted(service) && !hasTraffic(service) && <small>no requests in the last minute</small>}
      </th>
    </tr>
  );
}

function Uncounted({ envoys }: { envoys: string[] }) {
  const names = envoys.slice(0, MOST_ENVOYS);
  if (envoys.length > MOST_ENVOYS) names.push(`and ${envoys.length - MOST_ENVOYS} more`);
  return (
    <p class="notice plain">
      The filter of <a href="#/envoys">{plural(envoys.length, "Envoy")}</a> is too old to count requests between
      releases, or to move them. Upgrade it on <Verbatim text={names.join(", ")} />.
    </p>
  );
}
