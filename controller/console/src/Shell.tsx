// What surrounds every screen: navigation, whether it is live, and who is signed in.

import { useEffect, useLayoutEffect, useRef } from "preact/hooks";
import { outcome } from "./actions/ReasonDialog";
import { brokenSince, followEvents } from "./api/events";
import { outdatedSince } from "./api/resource";
import { signOut } from "./api/session";
import type { Session } from "./api/types";
import { Badge } from "./parts/Badge";
import { Sentence, Time } from "./parts/Text";
import { theme, zone } from "./preferences";
import { Audit } from "./screens/Audit";
import { Envoys } from "./screens/Envoys";
import { Experiment } from "./screens/Experiment";
import { Explain } from "./screens/Explain";
import { Fleet } from "./screens/Fleet";
import { History } from "./screens/History";
import { Policy } from "./screens/Policy";
import { Release } from "./screens/Release";
import { type Signal, useSignal } from "./signal";

const SCREENS = { Fleet, History, Explain, Policy, Envoys, Audit };
// The names go into paths of the API, so a link can bring nothing but names.
const ADDRESS = /^#\/(\w+)(?:\/(?!\.+(?:\/|$))([\w.-]+)(?:\/(?!\.+$)([\w.-]+))?)?$/;
const OUTCOME_SHOWN = 8000;

export function Shell({ session, address }: { session: Session; address: string }) {
  const [, screen, service = "", experiment = ""] = ADDRESS.exec(address) ?? [];
  const names = (Object.keys(SCREENS) as (keyof typeof SCREENS)[]).filter(
    (name) => name !== "Audit" || (session.may_administer && session.all_services),
  );
  const current = names.find((name) => name.toLowerCase() === screen) ?? "Fleet";
  const Screen =
    screen === "experiment" && experiment ? Experiment : screen === "release" && service ? Release : SCREENS[current];
  const [broken, outdated] = [useSignal(brokenSince), useSignal(outdatedSince)];
  const staleSince = outdated ?? broken;
  const main = useRef<HTMLElement>(null);
  useEffect(followEvents, []);
  useLayoutEffect(() => {
    main.current?.focus();
    scrollTo(0, 0);
  }, [address]);

  return (
    <>
      <header>
        <a class="brand" href="#/fleet">
          ombre
        </a>
        <nav aria-label="Screens">
          {names.map((name) => (
            <a href={`#/${name.toLowerCase()}`} aria-current={name === current ? "page" : undefined}>
              {name}
            </a>
          ))}
        </nav>
        <div class="buttons end small">
          <span role="status" aria-label="Connection">
            <Badge tone={staleSince ? "bad" : "good"}>{staleSince ? "stale" : "live"}</Badge>
          </span>
          <Preference label="Times" of={zone} options={{ local: "Local time", utc: "UTC" }} />
          <Preference label="Theme" of={theme} options={{ system: "Auto theme", light: "Light", dark: "Dark" }} />
          <span>
            <b>{session.name}</b> <span class="muted">{session.role}</span>
          </span>
          <button onClick={() => signOut().catch((error) => (outcome.value = `Not signed out: ${error.message}`))}>
            Sign out
          </button>
        </div>
      </header>
      <main ref={main} tabIndex={-1} class={staleSince ? "stack stale" : "stack"}>
        {staleSince && (
          <p class="notice bad banner" role="alert">
            <b>
              Stale since <Time at={staleSince} />.
            </b>{" "}
            The controller sends no news, and the console keeps trying. Envoys go on with the last decisions.
          </p>
        )}
        <Screen key={address} session={session} service={service} name={experiment} />
        <Outcome />
      </main>
    </>
  );
}

function Preference<T extends string>({
  label,
  of,
  options,
}: {
  label: string;
  of: Signal<T>;
  options: Record<T, string>;
}) {
  return (
    <select aria-label={label} value={useSignal(of)} onChange={(event) => (of.value = event.currentTarget.value as T)}>
      {Object.entries<string>(options).map(([value, name]) => (
        <option value={value}>{name}</option>
      ))}
    </select>
  );
}

function Outcome() {
  const text = useSignal(outcome);
  useEffect(() => {
    const timer = setTimeout(() => (outcome.value = ""), OUTCOME_SHOWN);
    return () => clearTimeout(timer);
  }, [text]);
  return (
    <div class="outcome" role="status" aria-label="Outcome">
      {text && (
        <p>
          <Sentence text={text} />
        </p>
      )}
    </div>
  );
}
