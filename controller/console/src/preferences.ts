// What a person chooses for this browser.

import { Signal } from "./signal";

function preference<T extends string>(name: string, usual: T) {
  const signal = new Signal((localStorage.getItem(`ombre-${name}`) as T | null) ?? usual);
  signal.subscribe((value) => localStorage.setItem(`ombre-${name}`, value));
  return signal;
}

export const zone = preference<"local" | "utc">("zone", "local");
export const theme = preference<"system" | "light" | "dark">("theme", "system");
export const isDark = new Signal(false);

const system = matchMedia("(prefers-color-scheme: dark)");

function applyTheme() {
  const dark = theme.value === "system" ? system.matches : theme.value === "dark";
  document.documentElement.classList.toggle("dark", dark);
  isDark.value = dark;
}

system.addEventListener("change", applyTheme);
theme.subscribe(applyTheme);
applyTheme();
