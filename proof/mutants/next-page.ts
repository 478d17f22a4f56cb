/** The floors after a change of user, a logout that wrote, and the redirect of a GET with `latest`. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const rule = (name: string) => ['test/http/next-page.test.ts', name] as const
const seesRow = (flow: string, client = 'a browser') => rule(`after ${flow}, ${client} sees the row, and returns to the replica`)
const ofOther = (name: string) => rule(`another user's token ${name}`)
const SWITCH = 'a change of user'
const LOGOUT = rule('a logout that wrote leaves a browser a floor, and nothing of its user')

export const NEXT_PAGE_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/sessions/session/client-tokens.ts', [
    ['other-user-ignored', 'brought.otherUsersBefore', 'undefined', seesRow(SWITCH)],
    ['identify-drops-write', 'left.otherUsersBefore', 'undefined', seesRow(SWITCH, 'a browser that is identified later')],
  ]),
  ...mutantsOf('src/modes/sessions/floors/other-user-floor.ts', [
    ['other-user-floor-moves', 'issuedBefore(content.issuedAt, seenAt)', 'Infinity', seesRow(SWITCH)],
    [
      'other-user-floor-stays',
      '!includesHistory(own, { ...history, reads: Position.zero })',
      'true',
      ofOther('sets no floor once the user has a later position'),
    ],
    ['other-user-writes-late', 'content.history.lateUntil ?? 0', '0', ofOther('covers the late writes that it announces')],
  ]),
  ...mutantsOf('src/modes/sessions/floors/floors.ts', [
    ['other-user-needs-primary', 'this.#hasOtherUsers = true', '', rule(`after ${SWITCH}, a page leaves a silent primary`)],
  ]),
  ...mutantsOf('src/http/response/response-tokens.ts', [
    ['logout-drops-write', 'late.mayHaveWritten && needsToken', 'false', LOGOUT],
    ['logout-keeps-user', '(logoutToken)', '(redirectToken)', LOGOUT],
    [
      'shared-redirect-gets-token',
      '!isForSharedCaches(response)',
      'true',
      rule('a GET with latest whose redirect is for shared caches sets no cookie'),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/session/session.ts', [
    ['latest-get-forgets-read', '&& this.#isLatestRequested', '&& false', seesRow('the redirect of a GET with latest')],
    ['precaution-sets-floor', '&& this.#isLatestRequested', '', rule('a GET that is latest only as a precaution sets no cookie')],
  ]),
]
