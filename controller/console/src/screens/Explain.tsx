// Which version serves a request, and why, step by step.

import { useState } from "preact/hooks";
import { send } from "../api/client";
import type { Schema } from "../api/types";
import { words } from "../format";
import { Card, Heading, Table } from "../parts/Layout";
import { Diagnostic, Problem, Verbatim } from "../parts/Text";
import { parseClient, parseQuestion } from "./question";

type Result = { asked: string; mayHaveBackticks: boolean; explanation: Schema["Explanation"] };

async function explain(text: string, cluster: string, address: string, claims: string): Promise<Result> {
  const question = parseQuestion(text);
  return "trace" in question
    ? {
        asked: "traced by the filter",
        mayHaveBackticks: true,
        ...(await send<"explain_trace">("POST", "explain/trace", question)),
      }
    : {
        asked: `${question.method} ${question.url}`,
        mayHaveBackticks: (text + cluster + claims).includes("`"),
        ...(await send<"explain">("POST", "explain", {
          ...question,
          ...parseClient(address, claims),
          ...(cluster ? { cluster } : {}),
        })),
      };
}

export function Explain() {
  const [text, setText] = useState("");
  const [cluster, setCluster] = useState("");
  const [address, setAddress] = useState("");
  const [claims, setClaims] = useState("");
  const [result, setResult] = useState<Result | Error>();
  const submit = (event: Event) => {
    event.preventDefault();
    explain(text, cluster.trim(), address, claims).then(setResult, setResult);
  };
  return (
    <>
      <Heading title="Explain">
        <span class="muted">Which version serves a request, and why. Nothing is sent to the service.</span>
      </Heading>
      <form class="card stack" onSubmit={submit}>
        <label>
          A request, a curl command, or an x-ombre-trace value
          <textarea
            rows={4}
            required
            spellcheck={false}
            placeholder={"GET http://shop.example.com/shop/cart\nx-user-id: carol"}
            onInput={(event) => setText(event.currentTarget.value)}
            onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && submit(event)}
          />
        </label>
        <label>
          Route's cluster (required if several entry services use bind)
          <input placeholder="shop_v1" onInput={(event) => setCluster(event.currentTarget.value)} />
        </label>
        <details>
          <summary>Client address and JWT claims, for audiences that test them</summary>
          <div class="stack">
            <label>
              Client address
              <input placeholder="203.0.113.7" onInput={(event) => setAddress(event.currentTarget.value)} />
            </label>
            <label>
              Verified claims
              <textarea
                rows={2}
                spellcheck={false}
                placeholder={'{ "groups": ["staff"] }'}
                onInput={(event) => setClaims(event.currentTarget.value)}
              />
            </label>
          </div>
        </details>
        <div class="buttons">
          <button class="primary">Explain</button>
          <small class="keys">
            <kbd>Ctrl</kbd>
            <kbd>Enter</kbd>
          </small>
        </div>
      </form>
      <div aria-live="polite">
        {result instanceof Error ? <Problem text={result.message} /> : result && <Decision {...result} />}
      </div>
    </>
  );
}

function Decision({ asked, mayHaveBackticks, explanation: { summary, steps, headers, decision } }: Result) {
  // The explanation repeats parts of the request without quoting them.
  const Text = mayHaveBackticks ? Verbatim : Diagnostic;
  // Most routes never send this one upstream.
  const sent = headers.filter(([name]) => name !== "x-ombre-cluster");
  return (
    <div class="charts">
      <Card title="Decision" aside={<small>{asked}</small>}>
        <p class={`notice ${decision === "refuse" ? "bad" : "moving"}`}>
          <b>
            <Text text={summary} />
          </b>
        </p>
        <ol class="steps">
          {steps.map(({ name, found }) => (
            <li>
              <b>{words(name)}</b>{" "}
              <span>
                <Text text={found} />
              </span>
            </li>
          ))}
        </ol>
      </Card>
      {sent.length > 0 && (
        <Card title="Headers set by ombre">
          <div class="records headers">
            <Table label="Headers" columns={["Name", "Value"]}>
              {sent.map(([name, value]) => (
                <tr>
                  <th scope="row">{String(name)}</th>
                  <td class="wide">
                    {value === null ? (
                      "removed"
                    ) : (
                      <code>
                        <Verbatim text={String(value)} />
                      </code>
                    )}
                  </td>
                </tr>
              ))}
            </Table>
          </div>
        </Card>
      )}
    </div>
  );
}
