import type { IncomingMessage, ServerResponse } from 'node:http'
import { dashboardHandler } from '../demo-dashboard.ts'
import { AcknowledgedPosts } from '../photos/acknowledged-posts.ts'
import { type PhotoAppContext, photoRoutes, type Route } from '../photos/photo-app.ts'
import { tableOf } from '../policies/policies.ts'
import { Scoreboard } from '../policies/scoreboard.ts'
import { pageFile } from '../web/page-file.ts'
import { queryOf, readForm, send, sendHtml, sendText } from '../web/respond.ts'
import { type Handler, type ListenOptions, WebServer } from '../web/web-server.ts'
import { changeCaption } from './captions.ts'
import { cityStyles } from './city-styles.ts'
import { PLACES, REGIONS, type Region } from './places.ts'
import { POLICIES, type PolicyName } from './region-policies.ts'
import type { RegionsBackend } from './regions-backend.ts'
import type { RegionsState } from './regions-page.ts'
import { regionsPage } from './regions-page.ts'

/**
 * The web server of the demo with three regions. It serves the photo application in each region, under each policy. A policy
 * decides which server answers a read. Two examples:
 *
 * - `GET /tidemark/me?in=ap` shows the author's own profile in Singapore, read through Tidemark.
 * - `POST /tidemark/photos?in=ap&then=eu` posts in Singapore, and then shows the profile in Frankfurt.
 *
 * A browser keeps separate cookies for each policy, so each policy has an author of its own.
 */
export class RegionsServer {
  readonly scoreboard: Scoreboard<PolicyName> = new Scoreboard(POLICIES, [])
  readonly #backend: RegionsBackend
  readonly #web: WebServer
  readonly #posts = new Map(POLICIES.map(policy => [policy, new AcknowledgedPosts()]))

  /** Rejects if the port is in use or not allowed. */
  static async listen(backend: RegionsBackend, { host, port, onError }: ListenOptions): Promise<RegionsServer> {
    const demo = new RegionsServer(backend, onError)
    await demo.#web.listen(host, port)
    return demo
  }

  private constructor(backend: RegionsBackend, onError: ListenOptions['onError']) {
    this.#backend = backend
    const routes = new Map<string, Handler>([
      ['GET /', (_, res) => sendHtml(res, regionsPage(this.state))],
      ['GET /app.js', (_, res) => send(res, 200, 'text/javascript', pageFile('regions.js'))],
      ['GET /map.css', (_, res) => send(res, 200, 'text/css', pageFile('map.css') + cityStyles())],
      ['POST /plug', (req, res) => this.#plug(req, res)],
      ['POST /replication', (req, res) => this.#setReplication(req, res)],
    ])

    for (const policy of POLICIES) {
      for (const [route, handle] of Object.entries({ ...photoRoutes, 'POST /caption': changeCaption })) {
        routes.set(route.replace('/', `/${policy}/`), (req, res) => this.#inRegion(req, res, policy, handle))
      }
    }

    const handlerFor = (route: string) => routes.get(route) ?? dashboardHandler(route, backend.dashboards)
    this.#web = new WebServer({ handlerFor, state: () => this.state, onError })
  }

  get url(): string {
    return this.#web.url
  }

  get state(): RegionsState {
    const { unplugged, stopped, health } = this.#backend
    return { unplugged, stopped, health, scores: this.scoreboard.scores() }
  }

  close(): Promise<void> {
    return this.#web.close()
  }

  #inRegion(req: IncomingMessage, res: ServerResponse, policy: PolicyName, handle: Route): unknown {
    const searchParams = queryOf(req)
    const region = regionNamed(searchParams.get('in'))
    if (region === undefined) return sendText(res, 400, `Say in which region you are: ?in=${REGIONS.join(', ?in=')}.`)

    const context: PhotoAppContext = {
      policy,
      scoreboard: this.scoreboard,
      primary: undefined,
      posts: this.#posts.get(policy)!,
      table: tableOf(policy),
      isLocal: node => node.startsWith(PLACES[region].city),
      profile: `me?in=${regionNamed(searchParams.get('then')) ?? region}`,
      lossTexts: { verdict: 'Your photo has not arrived here yet', earlier: 'Not here yet', tile: 'not here yet' },
    }

    const listener = this.#backend.policy(region, policy).listener((...request) => handle(...request, context))
    return listener(req, res)
  }

  async #setReplication(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const form = await readForm(req)
    const region = regionNamed(form.get('region'))
    const action = form.get('replication')
    if (region === undefined || (action !== 'stop' && action !== 'resume')) {
      return sendText(res, 400, `Expected region (${REGIONS.join(', ')}) and replication (stop, resume).`)
    }

    await this.#backend.setReplication(region, action === 'resume')
    this.#web.sendState(res)
  }

  async #plug(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const form = await readForm(req)
    const region = regionNamed(form.get('region'))
    const isPlugged = { in: true, out: false }[form.get('plug') ?? '']
    if (region === undefined || isPlugged === undefined) {
      return sendText(res, 400, `Expected region (${REGIONS.join(', ')}) and plug (in, out).`)
    }
    await (isPlugged ? this.#backend.plugIn(region) : this.#backend.unplug(region))
    this.#web.sendState(res)
  }
}

function regionNamed(name: string | null): Region | undefined {
  return REGIONS.find(region => region === name)
}
