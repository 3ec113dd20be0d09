// @ts-check
// The ten instances, and groups of them.

export const ALL = ['events', 'system', 'health', 'metrics', 'lifecycle', 'alerts', 'audit', 'diagnostics', 'security', 'logging'];
/** Instances with few messages, so receiving them costs the mesh almost nothing. */
export const SIGNALS = ['alerts', 'lifecycle', 'security', 'audit'];
/** Instances that need an explicit permission. If it is missing, a group of instances is received without them. */
export const PRIVATE = ['security', 'audit'];

/** @param {string[]} names */
export const withoutPrivate = (names) => names.filter((name) => !PRIVATE.includes(name));
