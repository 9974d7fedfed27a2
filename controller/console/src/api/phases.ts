// The groups of phases that several screens tell apart.

/** The phases in which writes are frozen. The switch to the stable version follows without a command. */
export const SWITCHING = ["freezing", "draining", "preparing"];
/** The phases of a rollback, from its first move to its end. */
export const ROLLBACK = ["probing", "lowering", ...SWITCHING, "failed_back"];
