/**
 * What the clients do. Of 100 requests, 50 are browsers' reads, 13 scripts' reads, 24 polls and 3 reports of SDKs,
 * 5 writes, and 5 reads in which the writer looks for that write. The mix is ours, and was not recorded in production.
 */
import { type Call, HttpClient, type Reply } from './http-client.ts'
import type { Accounts } from './prepare.ts'

export const REQUESTS_PER_DECK = 100
const FLAG_COUNT = 400
const SDK_COUNT = 20
const ADMIN = '/api/admin'
const FLAGS = `${ADMIN}/projects/default/features`

export type Kind = 'browser' | 'script' | 'sdk' | 'write' | 'readBack'

/** What an action needs from the load generator. */
export interface Visit {
  /** A random whole number from 0 to `limit - 1`. Call it before the first `await`, so that runs can be repeated. */
  below(limit: number): number
  send(kind: Kind, client: HttpClient, call: Call): Promise<Reply>
  noteReadBack(hasWrite: boolean): void
}

export type Action = (visit: Visit) => Promise<unknown>

interface Flag {
  readonly description: string
  readonly environments: readonly { readonly name: string; readonly enabled: boolean }[]
}

const pick = <T>(visit: Visit, list: readonly T[]): T => list[visit.below(list.length)]!
const anyFlag = (visit: Visit) => `flag-${visit.below(FLAG_COUNT)}`

const START_PAGE = ['user', 'ui-config', 'projects', 'context'].map(name => `${ADMIN}/${name}`)
const flagPage = (flag: string) => [
  `${FLAGS}/${flag}?variantEnvironments=true`,
  `${ADMIN}/client-metrics/features/${flag}`,
  `${ADMIN}/features/${flag}/tags`,
  `${ADMIN}/segments`,
]
const listPage = (page: number) => [
  `${ADMIN}/search/features?project=IS:default&limit=25&offset=${25 * page}&sortBy=createdAt&sortOrder=desc`,
  `${ADMIN}/projects/default/overview`,
]

export class Mix {
  readonly #browsers: readonly HttpClient[]
  readonly #scripts: readonly HttpClient[]
  readonly #sdks: readonly HttpClient[]
  readonly #etags = new Map<HttpClient, string | undefined>()
  readonly #enabled: Map<string, boolean>
  #writes = 0

  /** `enabled` has each flag's state in production. */
  constructor(port: number, { browsers, scripts, sdks }: Accounts, enabled: Map<string, boolean>) {
    this.#browsers = browsers.map(credentials => new HttpClient(port, credentials))
    this.#scripts = scripts.map(credentials => new HttpClient(port, credentials))
    this.#sdks = Array.from({ length: SDK_COUNT }, (_, n) => new HttpClient(port, sdks[n % sdks.length]))
    this.#enabled = enabled
  }

  /** Actions that together send {@link REQUESTS_PER_DECK} requests. */
  deck(): Action[] {
    const weighted: [times: number, Action][] = [
      [7, visit => this.#openPage(visit, flagPage(anyFlag(visit)))],
      [6, visit => this.#openPage(visit, listPage(visit.below(4)))],
      [2, visit => this.#openPage(visit, START_PAGE)],
      [2, visit => this.#openPage(visit, [`${ADMIN}/search/events?feature=IS:${anyFlag(visit)}&limit=25`])],
      [9, visit => this.#runScript(visit, `${FLAGS}/${anyFlag(visit)}`)],
      [4, visit => this.#runScript(visit, `${FLAGS}/${anyFlag(visit)}/environments/production/strategies`)],
      [24, visit => this.#poll(visit)],
      [3, visit => this.#reportUsage(visit)],
      [3, visit => this.#toggle(visit, pick(visit, this.#browsers))],
      [1, visit => this.#describe(visit, pick(visit, this.#browsers))],
      [1, visit => this.#toggle(visit, pick(visit, this.#scripts))],
    ]
    return weighted.flatMap(([times, action]) => Array<Action>(times).fill(action))
  }

  #openPage(visit: Visit, paths: readonly string[]): Promise<unknown> {
    const browser = pick(visit, this.#browsers)
    return Promise.all(paths.map(path => visit.send('browser', browser, { path })))
  }

  #runScript(visit: Visit, path: string): Promise<unknown> {
    return visit.send('script', pick(visit, this.#scripts), { path })
  }

  async #poll(visit: Visit): Promise<void> {
    const sdk = pick(visit, this.#sdks)
    const headers = { 'unleash-client-spec': '5.2.0', 'if-none-match': this.#etags.get(sdk) ?? '""' }
    const { etag } = await visit.send('sdk', sdk, { path: '/api/client/features', headers })
    if (etag !== undefined) this.#etags.set(sdk, etag)
  }

  #reportUsage(visit: Visit): Promise<unknown> {
    const pod = visit.below(SDK_COUNT)
    const service = pod % 10
    const counts = Array.from({ length: 20 }, (_, n) => [`flag-${n * 10 + service}`, { yes: 9, no: 1 }])
    const bucket = { start: new Date(), stop: new Date(), toggles: Object.fromEntries(counts) }
    const body = { appName: `service-${service}`, instanceId: `pod-${pod}`, bucket }
    return visit.send('sdk', this.#sdks[pod]!, { method: 'POST', path: '/api/client/metrics', body })
  }

  async #toggle(visit: Visit, user: HttpClient): Promise<void> {
    const flag = this.#nextWrittenFlag()
    const isOn = !this.#enabled.get(flag)
    await visit.send('write', user, { method: 'POST', path: `${FLAGS}/${flag}/environments/production/${isOn ? 'on' : 'off'}` })
    this.#enabled.set(flag, isOn)

    const { environments } = await readBack(visit, user, flag)
    visit.noteReadBack(environments.find(({ name }) => name === 'production')?.enabled === isOn)
  }

  async #describe(visit: Visit, user: HttpClient): Promise<void> {
    const flag = this.#nextWrittenFlag()
    const value = `Edited at ${Date.now()}`
    const body = [{ op: 'replace', path: '/description', value }]
    await visit.send('write', user, { method: 'PATCH', path: `${FLAGS}/${flag}`, body })

    const { description } = await readBack(visit, user, flag)
    visit.noteReadBack(description === value)
  }

  /** Flags are written in order, so that no other write changes one before it is read back. */
  #nextWrittenFlag(): string {
    return `flag-${this.#writes++ % FLAG_COUNT}`
  }
}

async function readBack(visit: Visit, user: HttpClient, flag: string): Promise<Flag> {
  const reply = await visit.send('readBack', user, { path: `${FLAGS}/${flag}` })
  return reply.json()
}
