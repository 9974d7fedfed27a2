// A value outside of any component, which components can follow.

import { useLayoutEffect, useState } from "preact/hooks";

export class Signal<T> {
  private listeners = new Set<(value: T) => void>();

  constructor(private current: T) {}

  get value() {
    return this.current;
  }

  set value(value: T) {
    if (value === this.current) return;
    this.current = value;
    for (const listener of this.listeners) listener(value);
  }

  /** Returns the function that ends the subscription. */
  subscribe(listener: (value: T) => void) {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}

export function useSignal<T>(signal: Signal<T>): T {
  const [, show] = useState(signal.value);
  useLayoutEffect(() => signal.subscribe(show), [signal]);
  return signal.value;
}
