/** The table's modes: how the application has set Tidemark up. */

export interface Mode {
  readonly guarantee: 'commit-wait' | 'latest' | undefined
  /** Whether the work runs in an HTTP request, behind the middleware. */
  readonly hasMiddleware: boolean
}

export const MODES = {
  sessions: { guarantee: undefined, hasMiddleware: true },
  'outside a session': { guarantee: undefined, hasMiddleware: false },
  'commit wait': { guarantee: 'commit-wait', hasMiddleware: true },
  latest: { guarantee: 'latest', hasMiddleware: true },
} as const satisfies Record<string, Mode>

export type ModeName = keyof typeof MODES
