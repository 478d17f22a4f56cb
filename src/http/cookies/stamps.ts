/**
 * The stamp before the token in the cookie `last`. It says when the request began and when it was answered.
 *
 * Its form is `<time>-<8 characters>`, which 0.6.0 and the middlewares for Django and Rails read too. 0.6.0 fills the eight
 * characters with random hexadecimal digits. Ours are `<seconds until the response><s or p><random digits>`.
 *
 * A token is *partial* (`p`) if it may lack writes whose cookies had expired. Its stamp is backdated by {@link TRANSIT_MS},
 * so that no reader takes it for recent, not even one that does not know the letter.
 */
import { randomUUID } from 'node:crypto'

/** The longest time from a browser to the middleware, plus the difference of the hosts' clocks. */
export const TRANSIT_MS = 30_000

const SUFFIX_LENGTH = 8
const MAX_SECONDS = 9_999
const WITH_DURATION = /^\d+-(\d{1,4})([sp])/

/** Times are milliseconds since 1970. */
export interface Stamp {
  readonly beganAt: number
  /** Rounded up. `undefined`: the stamp is of 0.6.0. */
  readonly answeredAt: number | undefined
  readonly isPartial: boolean
}

/** Makes a stamp unique. */
export function newNonce(): string {
  return randomUUID().slice(0, SUFFIX_LENGTH)
}

export function formatStamp({ beganAt, answeredAt = beganAt, isPartial }: Stamp, nonce: string): string {
  const seconds = Math.floor(Math.max(0, answeredAt - beganAt) / 1_000) + 1
  if (seconds > MAX_SECONDS) return `${beganAt}-${nonce}`

  const suffix = `${seconds}${isPartial ? 'p' : 's'}${nonce}`.slice(0, SUFFIX_LENGTH)
  return `${isPartial ? beganAt - TRANSIT_MS : beganAt}-${suffix}`
}

/** Never throws. A malformed stamp has the time 0. */
export function parseStamp(text: string): Stamp {
  const [, seconds, letter] = WITH_DURATION.exec(text) ?? []
  const isPartial = letter === 'p'
  const beganAt = (Number.parseInt(text, 10) || 0) + (isPartial ? TRANSIT_MS : 0)
  return { beganAt, answeredAt: seconds === undefined ? undefined : beganAt + Number(seconds) * 1_000, isPartial }
}
