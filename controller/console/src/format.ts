// Numbers and times as people read them.

const digits = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const large = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });
const manyDigits = new Intl.NumberFormat("en", { maximumSignificantDigits: 5 });
const manyLarge = new Intl.NumberFormat("en", { maximumSignificantDigits: 5, notation: "compact" });
const tenths = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 1, signDisplay: "exceptZero" });

export const count = (value: number) => value.toLocaleString("en");
export const number = (value: number) => (Math.abs(value) < 10_000 ? digits : large).format(value);
/** A share has up to three decimals, and 99.999% is not 100%. */
export const share = (percent: number) => `${Number(percent.toFixed(3))}%`;
export const fraction = (value: number) => `${number(value * 100)}%`;
export const signed = (value: number) => tenths.format(value);
export const latency = (millis: number) => (millis < 1000 ? `${number(millis)} ms` : `${number(millis / 1000)} s`);
/** For quantities whose changes are small beside their size, such as a success rate. */
export const precise = (value: number) => (Math.abs(value) < 10_000 ? manyDigits : manyLarge).format(value);
/** A guardrail's value. The API writes infinity as ±1e308. */
export const measured = (value?: number | null) =>
  typeof value === "number" ? precise(Math.abs(value) >= 1e308 ? value * Infinity : value) : undefined;
export const plural = (value: number, one: string, many = `${one}s`) => `${count(value)} ${value === 1 ? one : many}`;

const TERMS = new Map([
  ["failed_back", "rolled back"],
  ["lowering", "rolling back"],
  ["begun", "started"],
  ["cohort", "group"],
]);
/** A value of the API in the terms of the manual. */
export const words = (name: string) => TERMS.get(name) ?? name.replaceAll("_", " ").replace(/fail.back/, "rollback");
/** The span of a judgement, which the API may give in milliseconds. */
export const lastSpan = (span: string) =>
  `Last ${span.replace(/^\d{4,}ms$/, (millis) => `${Math.round(parseInt(millis) / 1000)}s`)}`;

export function age(millis: number) {
  const seconds = Math.max(0, Math.floor(millis / 1000));
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** A configured duration, in the largest unit that divides it. */
export function duration(millis: number) {
  const [unit, size] = Object.entries({ h: 3_600_000, min: 60_000, s: 1000 }).find(([, it]) => millis % it === 0) ?? [
    "ms",
    1,
  ];
  return `${millis / size} ${unit}`;
}

/** `2026-12-24 22:19:36`. */
export function dateTime(at: number, zone: "local" | "utc") {
  const offset = zone === "utc" ? 0 : new Date(at).getTimezoneOffset() * 60_000;
  return new Date(at - offset).toISOString().slice(0, 19).replace("T", " ");
}

/** The time, with its date unless that is today. */
export function time(at: number, zone: "local" | "utc") {
  const today = dateTime(Date.now(), zone).slice(0, 11);
  return dateTime(at, zone).replace(today, "") + (zone === "utc" ? " UTC" : "");
}
