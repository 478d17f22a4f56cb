import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Backend } from './backend.ts'
import { MAX_LAG_MS, REPLICA_ACTIONS } from './cluster/lagging-cluster.ts'
import { dashboardHandler } from './demo-dashboard.ts'
import { type DemoState, demoPage } from './demo-page.ts'
import { explainRead } from './explain-read.ts'
import { AcknowledgedPosts } from './photos/acknowledged-posts.ts'
import { LastProfiles } from './photos/last-profiles.ts'
import { type PhotoAppContext, photoRoutes } from './photos/photo-app.ts'
import { visitorOf } from './photos/visitor.ts'
import { type Policy, pathOf, type Store, tableOf } from './policies/policies.ts'
import { PRESET_NAMES, presetNamed } from './policies/presets.ts'
import { POLICY_NAMES, type PolicyName, Scoreboard } from './policies/scoreboard.ts'
import { pageFile } from './web/page-file.ts'
import { readForm, redirect, send, sendHtml, sendText } from './web/respond.ts'
import { type Handler, type ListenOptions, WebServer } from './web/web-server.ts'

/**
 * The demo's web server. It serves a page that compares the policies, and the photo application under each of them, as in
 * `GET /any-replica/me`. A policy decides which server answers a read. All policies run at the same time, and a browser keeps
 * separate cookies for each.
 */
export class DemoServer {
  readonly scoreboard: Scoreboard<PolicyName>
  readonly #backend: Backend
  readonly #web: WebServer
  readonly #posts = new Map(POLICY_NAMES.map(policy => [policy, new AcknowledgedPosts()]))

  /** Rejects if the port is in use or not allowed. */
  static async listen(backend: Backend, { host, port, onError }: ListenOptions): Promise<DemoServer> {
    const demo = new DemoServer(backend, onError)
    await demo.#web.listen(host, port)
    return demo
  }

  private constructor(backend: Backend, onError: ListenOptions['onError']) {
    this.#backend = backend
    this.scoreboard = new Scoreboard(POLICY_NAMES, backend.nodes)

    const withSessions = backend.policies.find(({ name }) => name === 'tidemark')!
    const routes = new Map<string, Handler>([
      ['GET /', (_, res) => sendHtml(res, demoPage(this.state))],
      ['GET /app.js', (_, res) => send(res, 200, 'text/javascript', pageFile('replicas.js'))],
      ['GET /servers.js', (_, res) => send(res, 200, 'text/javascript', pageFile('servers.js'))],
      ['GET /log-line.js', (_, res) => send(res, 200, 'text/javascript', pageFile('log-line.js'))],
      ['GET /log-line.css', (_, res) => send(res, 200, 'text/css', pageFile('log-line.css'))],
      ['GET /tidemark/token', withSessions.listener(showTokenInDashboard)],
      ['POST /settings', (req, res) => this.#change(req, res)],
      ['POST /replica', (req, res) => this.#changeReplica(req, res)],
      ['POST /promote', (_, res) => this.#promote(res)],
      ...backend.policies.flatMap(policy => this.#photoRoutes(policy)),
    ])
    const handlerFor = (route: string) => routes.get(route) ?? dashboardHandler(route, backend.dashboards)
    this.#web = new WebServer({ handlerFor, state: () => this.state, onError })
  }

  get url(): string {
    return this.#web.url
  }

  get state(): DemoState {
    const backend = this.#backend
    const { lagMs, preset, nodes, isFailingOver } = backend
    const clusters = { ...backend.stateOf('tidemark'), ofCommitWait: backend.stateOf('commit wait') }
    return { lagMs, preset, nodes, isFailingOver, ...clusters, scores: this.scoreboard.scores() }
  }

  close(): Promise<void> {
    return this.#web.close()
  }

  #photoRoutes(policy: Policy<PolicyName>): [string, Handler][] {
    const primary = () => this.#backend.clusterOf(policy.name).primary
    const context: PhotoAppContext = {
      policy: policy.name,
      table: tableOf(policy.name),
      scoreboard: this.scoreboard,
      primary,
      posts: this.#posts.get(policy.name)!,
      lastProfiles: new LastProfiles(),
      explain: route => explainRead(policy.name, route, primary()),
    }

    return Object.entries(photoRoutes).map(([route, handle]) => [
      route.replace('/', `/${pathOf(policy.name)}/`),
      policy.listener((req, res, store) => handle(req, res, store, context)),
    ])
  }

  async #change(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const form = await readForm(req)
    const lag = form.get('lagMs')
    const lagMs = Number(lag ?? 0)
    const preset = presetNamed(form.get('preset'))
    const isValidLag = lag !== '' && Number.isInteger(lagMs) && lagMs >= 0 && lagMs <= MAX_LAG_MS
    if (!isValidLag || (preset === undefined && form.has('preset'))) {
      return sendText(res, 400, `Expected preset (${PRESET_NAMES.join(', ')}) or lagMs (0 to ${MAX_LAG_MS}).`)
    }

    if (preset !== undefined && preset !== this.#backend.preset) {
      await this.#backend.usePreset(preset)
      // The old numbers belong to the old preset.
      this.scoreboard.reset('tidemark')
    }

    if (lag !== null) await this.#backend.setLag(lagMs)
    if (form.has('reset')) this.scoreboard.reset()
    this.#web.sendState(res)
  }

  async #changeReplica(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const form = await readForm(req)
    const { nodes, isFailingOver } = this.#backend
    const node = nodes.find(each => each === form.get('node'))
    const action = REPLICA_ACTIONS.find(each => each === form.get('action'))
    if (node === undefined || action === undefined) {
      return sendText(res, 400, `Expected node (${nodes.join(', ')}) and action (${REPLICA_ACTIONS.join(', ')}).`)
    }
    if (isFailingOver) return sendText(res, 409, 'A failover is in progress. Retry when it has ended.')

    await this.#backend.changeReplica(node, action)
    this.#web.sendState(res)
  }

  async #promote(res: ServerResponse): Promise<void> {
    const { blocked } = this.#backend
    if (blocked !== null) return sendText(res, 409, blocked)
    const promoting = this.#backend.promote((message, error) => this.#web.logError(message, error))
    const auditing = promoting.then(() => Promise.all(POLICY_NAMES.map(policy => this.#countLostPhotos(policy))))
    for (const posts of this.#posts.values()) posts.audited = auditing.catch(() => {})
    await auditing
    this.#web.sendState(res)
  }

  async #countLostPhotos(policy: PolicyName): Promise<void> {
    const lost = await this.#posts.get(policy)!.findLost(fromId => this.#backend.clusterOf(policy).photosOf(policy, fromId))
    this.scoreboard.lost(
      policy,
      lost.map(({ caption }) => caption),
    )
  }
}

async function showTokenInDashboard(req: IncomingMessage, res: ServerResponse, store: Store): Promise<void> {
  const linked = new URLSearchParams({ token: store.token?.() ?? '', user: visitorOf(req).author ?? '' })
  redirect(res, `/dashboard/sessions/#${linked}`)
}
