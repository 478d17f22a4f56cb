/** The rules that say what a request's reads must see. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) => ['test/http/request-rules.long.test.ts', name] as const
const through = (adapter: string, name: string) => rule(`with a store: false ${adapter} ${name}`)
const problem = (name: string) => ['test/http/request-problems.test.ts', name] as const
const bound = (name: string) => ['test/http/cookie-bounds.long.test.ts', name] as const
const expired = (name: string) => bound(`an expired cookie ${name}`)
const login = (name: string) => rule(`a login store that reads before it writes ${name}`)
const redirect = (name: string) => ['test/http/redirects.test.ts', name] as const
const byHeader = (name: string) => redirect(`a client without cookies ${name}`)
const innerWrite = (name: string) => ['test/http/late-writes.test.ts', `the write of an inner request ${name}`] as const
const ANY_ORDER = bound('no order of requests, responses and expiry loses a write')
const INNER = rule('an inner request of Fetch has the outer writes, and gives its own back')
const NO_PRIMARY = rule('without a primary, only a GET that lacks its token reads from a replica')
const busyPage = (name: string) =>
  ['src/modes/order/request-order.test.ts', `under steady writes, with the first read on the primary, ${name}`] as const
const tracked = (name: string) =>
  ['src/modes/order/tracked-read.test.ts', `whether a read without a session gets a tracker: ${name}`] as const

export const REQUEST_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/order/tracked-read.ts', [
    ['default-read-is-tracked', 'return hasCaller ||', 'return true ||', tracked('the default options')],
    ['read-pool-is-not-tracked', " || side === 'replica'", '', tracked('the read pool')],
    ['dry-run-is-not-tracked', 'parts.context.useReplicas === false ?', 'false ?', tracked('replicas off')],
  ]),
  ...mutantsOf('src/modes/order/request-order.ts', [
    [
      'long-page-stays',
      '(run > SHORT_PAGE_READS',
      '(false',
      busyPage('a page of 30 reads returns to a replica that lags by 30 ms'),
    ],
    [
      'short-page-waits',
      '(run > SHORT_PAGE_READS',
      '(true',
      busyPage('a page of four reads does not wait, although it outlasts the lag'),
    ],
    [
      'pause-counts-as-reading',
      'this.#countTime(pauseLimitMs(bookmark.pace))',
      'this.#countTime()',
      busyPage('a page of five reads does not wait because of pauses of 600 ms'),
    ],
    [
      'request-forgets-lag',
      'Math.max(bookmark.pace.lagMs, replica.replay.lagMs)',
      '0',
      busyPage('an estimate of the lag that drops does not make the wait too short'),
    ],
    ['export-waits', ' || streamsElsewhere', '', busyPage('no read waits while the primary streams rows to the request')],
  ]),
  ...mutantsOf('src/http/frameworks/login-store.ts', [
    [
      'touch-reads-replica',
      'session.needs.beginWriteBack()\n  return',
      'return',
      login('with sessions reads the current row for a touch'),
    ],
    ['save-reads-replica', 'fork.needs.beginWriteBack()', '', login('with sessions reads the current row for a save')],
    [
      'save-moves-page',
      'forkOf(session)',
      'session',
      login("leaves the page's own reads on the replica until a save has written"),
    ],
  ]),
  ...mutantsOf('src/http/frameworks/ending-session.ts', [
    ['end-reads-replica', 'if (mayWriteBack)', 'if (false)', login('with sessions reads the current row for a logout')],
    [
      'listener-stays-on-primary',
      'mayWriteBack = false',
      '',
      login(
        "with commit wait opens the session of a response's end on demand, and frees its listeners only if they need no token",
      ),
    ],
  ]),
  ...mutantsOf('src/http/frameworks/save-login.ts', [
    ['expiry-gets-no-token', '!isExpired(login)', 'true', login('does not bring back an expired login')],
    [
      'late-expiry-skips-wait',
      'isExpired(login) ?',
      'false ?',
      ['test/http/login-touch.test.ts', 'the touch of /expire-late ends a login, and waits'],
    ],
  ]),
  ...mutantsOf('src/http/response/redirect-token.ts', [
    [
      'redirect-forgets-read',
      'user, isOfRedirect: true',
      'user, isOfRedirect: false',
      redirect('the page behind a 303 sees what the POST has found'),
    ],
    [
      'redirect-drops-doubt',
      'if (!lacksOnlyToken)',
      'if (false)',
      redirect('without a primary, the token of a redirect still protects an in-doubt commit'),
    ],
  ]),
  ...mutantsOf('src/http/response/freshness-header.ts', [
    [
      'outage-ends-caching',
      'isForSharedCaches(response)',
      'false',
      ['test/http/caches.test.ts', 'a stale response to a read with "s-maxage=60" gets "s-maxage=60"'],
    ],
  ]),
  ...mutantsOf('src/modes/sessions/floors/redirect-floor.ts', [
    [
      'redirect-trusts-clock',
      'issuedAt + MAX_CLOCK_SKEW_MS',
      'issuedAt',
      byHeader('sees the row, and returns to the replica, with a clock skew of 3000 ms'),
    ],
    ['redirect-not-inherited', 'isUncertain || hasFloor', 'true', byHeader('still sees the row after two tokens were combined')],
    [
      'redirect-ends-by-age',
      'if (isApplied)',
      'if (true)',
      redirect('the token of a redirect ends when the replicas have the row, and not by its age'),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/session/accept-tokens.ts', [
    [
      'redirect-is-write',
      'carried.isOfRedirect === true',
      'false',
      byHeader('is served in an outage, and loses no write in a failover'),
    ],
    [
      'redirect-ignores-region',
      'isLocal?.(carried.issuedAt) ?? true',
      'true',
      redirect('with regions, a browser sees the row in another region, and returns to a replica'),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/needs/request-needs.ts', [
    [
      'post-reads-old',
      'request.mayWrite &&',
      'false &&',
      through('Express', 'a POST sees the write of another, and is no fallback'),
    ],
    ['credentials-prove-nothing', 'request.hasCredentials ||', '', rule('the option credentials replaces the usual headers')],
    [
      'post-asks-for-position',
      'isAsWrite ?',
      'false ?',
      rule("a POST's reads run on the primary beside a current replica, unless they request replicas"),
    ],
    ['stream-keeps-its-token', 'request.isOver &&', 'false &&', through('Express', 'an event stream sees a later write')],
  ]),
  ...mutantsOf('src/http/exchange.ts', [
    ['response-never-ends', 'afterBody(sent, this.finish)', '', through('Fetch', 'work after the response sees a later write')],
    [
      'page-ends-at-once',
      'afterBody(sent, this.finish)',
      'this.finish()',
      through('Fetch', 'a streamed page stays on the replica'),
    ],
    ['inner-request-alone', 'this.session.nestIn(outer)', 'void 0', INNER],
  ]),
  ...mutantsOf('src/modes/sessions/session/session.ts', [
    [
      'inner-write-hidden',
      'listener(isWrite)',
      'if (!this.isNested) listener(isWrite)',
      innerWrite('gives both responses a token, even if they are for shared caches'),
    ],
  ]),
  ...mutantsOf('src/http/response/late-writes.ts', [
    [
      'inner-write-seems-late',
      'this.#session.isNested',
      'false',
      innerWrite('is late only after the headers of the outer response'),
    ],
  ]),
  ...mutantsOf('src/http/cookies/expired-cookies.ts', [
    [
      'always-recent',
      'browser.now - last.beganAt < TRANSIT_MS',
      'true',
      bound('a burst keeps a write whose cookie expires before that of an older write'),
    ],
    ['floor-is-skipped', 'bounds.length === 0', 'true', ANY_ORDER],
    ['eviction-unnoticed', 'answeredAt > expiredAt', 'false', expired('is not forgotten if the browser evicts it early')],
    [
      'slow-response-forgotten',
      '(last.answeredAt ?? Number.POSITIVE_INFINITY)',
      'last.beganAt',
      expired('is not forgotten after a response that was slow'),
    ],
    [
      'announcement-expires',
      '!isIncluded(end)',
      'false',
      expired('of a WebSocket leaves its announcement behind, under one name'),
    ],
  ]),
  ...mutantsOf('src/http/cookies/stamps.ts', [
    [
      'partial-token-is-recent',
      'isPartial ? beganAt - TRANSIT_MS : beganAt',
      'beganAt',
      expired('is not forgotten by either release after a write that does not include it'),
    ],
  ]),
  ...mutantsOf('src/http/cookies/bursts.ts', [
    [
      'shared-token-settles',
      'uncertain: true, lateUntil',
      'uncertain: true',
      bound('a burst keeps a write whose shared token a late response removes'),
    ],
  ]),
  ...mutantsOf('src/http/frameworks/request-session.ts', [
    [
      'second-mount-ignored',
      'options.guarantee !== undefined',
      'false',
      rule("a second mount's guarantee counts, in both directions"),
    ],
  ]),
  ...mutantsOf('src/modes/session-mode.ts', [
    ['ladder-lacks-primary', "needs.primary === 'by-ladder'", 'true', rule('a ladder without the primary fails no request')],
  ]),
  ...mutantsOf('src/modes/sessions/run-session-read.ts', [['all-fall-back', 'read.needs.fallsBack', 'true', NO_PRIMARY]]),
  ...mutantsOf('src/http/frameworks/node-headers.ts', [
    ['whole-body-streams', '!isWholeBody(res, args)', 'true', problem('a whole body with its length announces no late writes')],
  ]),
  ...mutantsOf('src/http/request/request-problems.ts', [
    ['dropped-token-untold', 'writer.points + 1', '0', problem('one client that drops its token shows among good browsers')],
    [
      'neighbours-blamed',
      'writer.points - POINTS_TO_LOG',
      'writer.points',
      problem('people behind one address, and a webhook, raise nothing'),
    ],
  ]),
]
