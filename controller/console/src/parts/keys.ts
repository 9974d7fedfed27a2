// Shortcuts of one key. They only move the focus or open a dialog.

import { useLayoutEffect } from "preact/hooks";

export function useKeys(actions: Record<string, () => void>) {
  useLayoutEffect(() => {
    const listener = (event: KeyboardEvent) => {
      const isTaken = (event.target as Element).closest("input, textarea, select") || document.querySelector("dialog");
      const action = actions[event.key];
      if (!action || isTaken || event.ctrlKey || event.metaKey || event.altKey) return;
      event.preventDefault();
      action();
    };
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  });
}
