/**
 * All that the fuzzer lets pass, by name. The manual states further limits that no scenario touches: `now()` and the idle
 * time-outs in a deferred transaction, synchronous standbys, sequences inside functions, and `reltuples`.
 */
export const LIMITS = Object.freeze({
  endedSetting: "limit: a custom setting that has ended is NULL or ''",
  restart: 'limit: an error where a direct client has lost its connection',
  lateBegin: 'limit: a deferred BEGIN takes its defaults at its first statement',
  reload: 'limit: a reload takes up to a second',
  migration: 'limit: changed code is noticed within a second',
})

/** The time of the last two limits. */
export const NOTICE_MS = 1_000

/** `mayShow`: the request reads a custom setting. */
export function withEndedSettingsAsNull(lines: readonly string[], mayShow: boolean): string[] {
  return lines.map(line => (mayShow && line === "D ''" ? 'D NULL' : line))
}
