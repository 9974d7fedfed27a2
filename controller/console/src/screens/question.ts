// Reads what a person pastes into Explain: a request as in HTTP, a curl line, or a trace.

import type { Schema } from "../api/types";

type Request = Schema["ExplainRequest"];

const HEADER_OPTIONS = new Map([
  ["-b", "cookie"],
  ["--cookie", "cookie"],
  ["-A", "user-agent"],
  ["--user-agent", "user-agent"],
  ["-e", "referer"],
  ["--referer", "referer"],
]);
const HAS_BODY = /^(-[dF]|--data.*|--json|--form)$/;
const IGNORED_VALUE =
  /^(-[cmouwxDE]|--(output|user|max-time|connect-timeout|connect-to|resolve|proxy|cacert|cert|key|write-out|retry|cookie-jar|dump-header))$/;

export function parseQuestion(input: string): Request | Schema["TraceRequest"] {
  const text = input.trim().replace(/^\$ /, "");
  const trace = /^(?:< )?x-ombre-trace:\s*(\S+)/im.exec(text)?.[1] ?? /^\w[\w+/=-]*$/.exec(text)?.[0];
  if (trace) return { trace };
  return /^curl\s/.test(text) ? parseCurl(text) : parseHttp(text);
}

/** What Envoy would know of the client. Empty fields are left out. */
export function parseClient(address: string, claims: string): Pick<Request, "address" | "claims"> {
  try {
    return {
      address: address.trim() || undefined,
      claims: claims.trim() ? (JSON.parse(claims) as Request["claims"]) : undefined,
    };
  } catch (cause) {
    throw new Error('the claims are not JSON: write an object, like `{ "sub": "ann" }`', { cause });
  }
}

function parseHttp(text: string): Request {
  const [first = "", ...lines] = text.split(/\n\s*\n/)[0]!.split("\n");
  const [, method = "GET", url = ""] = /^(?:([A-Z]+)\s+)?(\S+)/.exec(first) ?? [];
  return { method, url: withScheme(url), headers: lines.map(header) };
}

function parseCurl(text: string): Request {
  const rest = shellWords(text).slice(1);
  const headers: [string, string][] = [];
  let [method, implied, url] = ["", "GET", ""];
  for (let word; (word = rest.shift()) !== undefined && word !== "|";) {
    // In `-siXPOST` the first option that takes a value has the rest of the word.
    const [, letter, attached] = /^-[a-zA-Z]*?([XHbAedFcmouwxDE])(.*)$/s.exec(word) ?? [];
    const option = letter ? `-${letter}` : word;
    const value = () => attached || (rest.shift() ?? "");
    if (option === "-X" || option === "--request") method = value();
    else if (option === "-H" || option === "--header") headers.push(header(value()));
    else if (HEADER_OPTIONS.has(option)) headers.push([HEADER_OPTIONS.get(option)!, value()]);
    else if (HAS_BODY.test(option) || IGNORED_VALUE.test(option)) value();
    else if (/^(-[a-zA-Z]*G|--get$)/.test(option)) throw new Error("`-G` is not supported: put the query in the URL");
    else if (!option.startsWith("-")) url ||= word;
    if (HAS_BODY.test(option)) implied = "POST";
    if (/^(-[a-zA-Z]*I|--head$)/.test(option)) implied = "HEAD";
  }
  if (!url) throw new Error("this curl command has no URL");
  return { method: method || implied, url: withScheme(url), headers };
}

function shellWords(text: string) {
  const quoted = /\$'((?:\\.|[^'\\])*)'|'([^']*)'|"((?:\\.|[^"\\])*)"|\\(.)/g;
  const words = text.replace(/\\\r?\n/g, "").match(new RegExp(`(?:${quoted.source}|[^\\s'"\\\\])+`, "g")) ?? [];
  return words.map((word) =>
    word.replace(
      quoted,
      (_, dollar, single, double, letter) => single ?? letter ?? (dollar ?? double).replace(/\\(["'\\$`])/g, "$1"),
    ),
  );
}

function header(line: string): [string, string] {
  const colon = line.indexOf(":");
  if (colon < 1) throw new Error(`\`${line}\` is not a header: write \`name: value\``);
  return [line.slice(0, colon).trim(), line.slice(colon + 1).trim()];
}

const withScheme = (url: string) => (/^(\/|https?:)/.test(url) ? url : `http://${url}`);
