// The console: the sign-in, or the screen that the address names.

import { render } from "preact";
import { SESSION_KEY, signInState } from "./api/client";
import { resume } from "./api/session";
import { SignIn } from "./screens/SignIn";
import { Shell } from "./Shell";
import "./styles/base.css";
import "./styles/parts.css";
import "./styles/header.css";
import "./styles/screens.css";
import "./styles/logs.css";
import "./styles/ladder.css";
import "./styles/experiments.css";
import "./styles/traffic.css";
import "./styles/chains.css";

function show() {
  const state = signInState.value;
  if (state.is === "unknown") return;
  const page =
    state.is === "in" ? <Shell session={state.session} address={location.hash} /> : <SignIn why={state.why} />;
  render(page, document.getElementById("console")!);
}

signInState.subscribe(show);
addEventListener("hashchange", () => (location.hash.startsWith("#link=") ? resume() : show()));
// Another tab has signed in or out.
addEventListener("storage", (event) => event.key === SESSION_KEY && resume());
resume();
