/**
 * All that the fuzzer lets pass, by name. The manual states further limits that no scenario touches: `now()` and the idle
 * time-outs in a deferred transaction, synchronous standbys, sequences inside functions, and `reltuples`.
 */
export const LIMITS = Object.freeze({
  endedSetting: "limit: a custom setting that has ended is NULL or ''",
  restart: 'limit: an error where a direct client has lost its connection',
  pinnedReadOnly: 'limit: a read-only transaction of the library cannot leave its replica',
  lateBegin: 'limit: a deferred BEGIN takes its defaults at its first statement',
  failedBegin: 'limit: with commit wait, a BEGIN that fails on the primary closes the connection',
  reload: 'limit: a reload takes up to a second',
  migration: 'limit: changed code is noticed within a second',
  twoErrors: 'limit: a malformed Bind of a statement whose columns have changed gets the second error',
})

/** The time of the last two limits. */
export const NOTICE_MS = 1_000

/**
 * Hides what {@link LIMITS.endedSetting} allows in the answer to `texts`. A read of a custom setting may give '' for NULL. And
 * an extension warns when it is loaded and finds its setting empty.
 */
export function withoutEndedSettings(lines: readonly string[], texts: readonly string[]): string[] {
  const showsSetting = texts.some(text => text.includes(' as custom '))
  const loadsExtension = texts.some(text => text.includes('operator(ext.%)'))
  return lines
    .filter(line => !(loadsExtension && line === 'N WARNING 22023'))
    .map(line => (showsSetting && line === "D ''" ? 'D NULL' : line))
}
