// The state of a release at a glance: its share, its next step, and what holds it.

import type { Schema } from "../api/types";
import { plural, share } from "../format";
import { Bar, Hold } from "../parts/Badge";
import { Diagnostic, Sentence } from "../parts/Text";

export function Standing({ release }: { release: Schema["ServiceDetail"] }) {
  const { candidate, build_id, stable, envoys, unconfirmed } = release;
  return (
    <section class="card summary" aria-label="Now">
      <div>
        <p>
          <strong>{share(release.share)}</strong> on {candidate} {build_id && <code>{build_id}</code>}
        </p>
        <Bar percent={release.share} />
        <small>
          {share(100 - release.share)} on {stable} · applied by{" "}
          <a href="#/envoys">
            {envoys.running} of {plural(envoys.serving, "Envoy")}
          </a>
        </small>
      </div>
      <dl>
        <dt>Next</dt>
        <dd>
          <b>
            <Diagnostic text={release.next} />
          </b>
        </dd>
        <dt>Last change</dt>
        <dd>
          <Sentence text={release.why} />
        </dd>
        {release.holds
          .filter((hold) => !hold.needs_person)
          .map((hold) => (
            <>
              <dt>Held by</dt>
              <dd>
                <Hold hold={hold} /> <Sentence text={hold.text} />
              </dd>
            </>
          ))}
        {release.audiences.map((text) => (
          <>
            <dt>Audience</dt>
            <dd>
              <Diagnostic text={text} />
            </dd>
          </>
        ))}
        {unconfirmed && (
          <>
            <dt>Waiting for</dt>
            <dd>{unconfirmed.join(", ")}</dd>
          </>
        )}
      </dl>
    </section>
  );
}
