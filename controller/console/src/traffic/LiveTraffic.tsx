// The health and the traffic of each version, for the fleet or for one service.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Schema, ServiceHealth, Slots } from "../api/types";
import { plural } from "../format";
import { matcher } from "../logs/search";
import { Card, Empty, PAGE } from "../parts/Layout";
import { MemberOf } from "../parts/MemberOf";
import { Time, Verbatim } from "../parts/Text";
import { COLUMNS, VersionRows } from "./VersionRows";
import { byApi, stateOf } from "./versions";

/** Milliseconds between two reads. No event announces new figures. */
export const LIVE = 2000;
const MOST_ENVOYS = 3;

const hasTraffic = ({ versions }: ServiceHealth) => versions.some((it) => it.share != null);
const isCounted = ({ versions }: ServiceHealth) => versions.some((it) => it.health !== "not_counted");
const isTroubled = ({ needs_person, versions }: ServiceHealth) =>
  needs_person.length > 0 || versions.some((it) => it.health === "failing");
/** Services are not ordered by their rates, because rows would then change places all the time. */
const rank = (service: ServiceHealth) => (isTroubled(service) ? 0 : hasTraffic(service) ? 1 : 2);
const searchable = ({ service, front, versions }: ServiceHealth) =>
  [service, front, ...versions.flatMap((it) => [it.version, it.api, it.member, stateOf(it), it.guard])].join(" ");

interface Props {
  services: ServiceHealth[];
  slots: Slots[];
}

/** Shows the `first` services until the user asks for more. */
export function FleetTraffic({ services, slots, search, first }: Props & { search: string; first: number }) {
  const [pages, setPages] = useState(0);
  const matches = matcher(search);
  const found = byApi(services.filter((it) => matches(searchable(it))).toSorted((a, b) => rank(a) - rank(b)));
  const shown = found.slice(0, first + pages * PAGE);
  return (
    <TrafficCard services={shown} slots={slots} named>
      {found.length === 0 && <Empty>No service matches the filter.</Empty>}
      {found.length > shown.length && (
        <button onClick={() => setPages(pages + 1)}>Show more services ({found.length} total)</button>
      )}
    </TrafficCard>
  );
}

/** `named` adds a heading for each service. */
export function TrafficCard(props: Props & { named?: boolean; children?: ComponentChildren }) {
  const { services, slots, named, children } = props;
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
                <VersionRows key={version.version} {...{ service, version, slots }} />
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
        {service.front && (
          <>
            <MemberOf front={service.front} />{" "}
          </>
        )}
        {isCounted(service) && !hasTraffic(service) && <small>no requests in the last minute</small>}
      </th>
    </tr>
  );
}

export function Deprecated({ api, requests, last_request_at: last }: Schema["DeprecatedVersion"]) {
  return (
    <p class="notice plain">
      <b>{api} is deprecated.</b> It had {plural(requests, "request")} in the last minute.{" "}
      {last == null ? (
        "No user has asked for it since the controller started."
      ) : (
        <>
          The last one came at <Time at={last} />.
        </>
      )}
    </p>
  );
}

function Uncounted({ envoys }: { envoys: string[] }) {
  const names = envoys.slice(0, MOST_ENVOYS);
  if (envoys.length > MOST_ENVOYS) names.push(`and ${envoys.length - MOST_ENVOYS} more`);
  return (
    <p class="notice plain">
      The reports of <a href="#/envoys">{plural(envoys.length, "Envoy")}</a> do not arrive, so requests between releases
      are not counted or moved there. Check the log of <Verbatim text={names.join(", ")} />.
    </p>
  );
}
