// The groups of an experiment by one goal: their figures, and their lifts now and over time.

import type { Schema } from "../api/types";
import { type Axis, Interval, axisOf, side } from "../charts/Interval";
import { LiftChart } from "../charts/LiftChart";
import { count, fraction, number, signed, words } from "../format";
import { Badge } from "../parts/Badge";
import { baselineOf } from "../parts/Experiments";
import { Card, Table } from "../parts/Layout";

type Rating = ReturnType<typeof side>;
type Goal = Schema["GoalResults"];

export function ExperimentGoal({ goal, results }: { goal: Goal; results: Schema["ExperimentResults"] }) {
  const lifts = goal.groups.flatMap((it) => it.lift ?? []);
  const axis = axisOf(lifts, results.min_effect);
  const isRate = goal.value === "conversion";
  const isTrusted = results.experiment.verdict?.kind !== "not_trustworthy";
  const rate = (lift: Schema["Lift"], minEffect: number): Rating =>
    isTrusted ? side(lift, goal.better, minEffect) : ["plain", "unreliable"];
  const cap = goal.cap ? ` capped at ${count(goal.cap)}` : "";
  const about = `${goal.value}${cap}, ${goal.better} is better${goal === results.goals[0] ? "; decides the verdict" : ""}`;
  return (
    <div class="goal">
      <Card title={`Goal ${goal.name}`} aside={<small>{about}</small>}>
        <Table
          label={`Groups by ${goal.name}`}
          columns={["Group", "Units", "Converted", isRate ? "Rate" : "Mean", "Lift", "95% interval"]}
        >
          {goal.groups.map(({ group, units, converted, mean, lift, difference }, index) => (
            <tr key={group}>
              <th scope="row">{group}</th>
              <td>{count(units)}</td>
              <td>{count(converted)}</td>
              <td>{mean == null ? "–" : (isRate ? fraction : number)(mean)}</td>
              {lift ? (
                <Lift lift={lift} axis={axis} rating={rate(lift, axis.minEffect)} />
              ) : difference ? (
                <Difference {...{ difference, isRate }} rating={rate(difference, 0)} />
              ) : (
                <td class="muted" colSpan={2}>
                  {index === baselineOf(results.experiment.groups) ? "baseline" : "not enough data"}
                </td>
              )}
            </tr>
          ))}
        </Table>
        {lifts.length > 0 && (
          <small>The shaded band is ±{fraction(axis.minEffect)}, the minimum effect of interest.</small>
        )}
        {goal.events && <Events account={goal.events} />}
      </Card>
      <LiftChart goal={goal} winner={results.experiment.verdict?.winner} />
    </div>
  );
}

function Lift({ lift, axis, rating }: { lift: Schema["Lift"]; axis: Axis; rating: Rating }) {
  const [tone, word] = rating;
  return (
    <>
      <td class="lift">
        <b>{signed(lift.estimate)}</b> <Badge tone={tone}>{word}</Badge>
        <small>
          {signed(lift.low)} to {signed(lift.high)}
        </small>
      </td>
      <td class="drawn">
        <Interval {...{ axis, lift, tone }} />
      </td>
    </>
  );
}

/** Where the control is too rare for a lift. */
function Difference({ difference, isRate, rating }: { difference: Schema["Lift"]; isRate: boolean; rating: Rating }) {
  const [tone, word] = rating;
  const text = (value: number) => `${value > 0 ? "+" : ""}${number(isRate ? value * 100 : value)}`;
  return (
    <td class="lift" colSpan={2}>
      <b>
        {text(difference.estimate)} {isRate ? "points" : "per unit"}
      </b>{" "}
      <Badge tone={tone}>{word}</Badge>
      <small>
        {text(difference.low)} to {text(difference.high)}
      </small>
    </td>
  );
}

function Events({ account }: { account: Schema["EventAccount"] }) {
  const fates = Object.entries(account).filter(([fate, events]) => events > 0 || fate === "counted");
  return (
    <p>
      <b>Events:</b> {fates.map(([fate, events]) => `${count(events)} ${words(fate)}`).join(", ")}
    </p>
  );
}
