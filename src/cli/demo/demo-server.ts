import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Backend } from './backend.js'
import { dashboardHandler } from './demo-dashboard.js'
import { explainRead } from './explain-read.js'
import { MAX_LAG_MS } from './lagging-cluster.js'
import { LastProfiles } from './last-profiles.js'
import { pageFile } from './page-file.js'
import type { DemoState } from './pages.js'
import { demoPage } from './pages.js'
import { type PhotoRow, photoRoutes } from './photo-app.js'
import type { Policy } from './policies.js'
import { PRESET_NAMES, presetNamed } from './presets.js'
import { readForm, send, sendHtml, sendText } from './respond.js'
import { POLICY_NAMES, type PolicyName, Scoreboard } from './scoreboard.js'
import { Turns } from './turns.js'
import { authorOf } from './visitor.js'
import { type Handler, type ListenOptions, routeOf, WebServer } from './web-server.js'

/**
 * The demo's web server. It serves the photo application, and a page that compares the policies. A policy decides which server
 * answers a read.
 */
export class DemoServer {
  readonly scoreboard: Scoreboard<PolicyName>
  readonly #backend: Backend
  readonly #web: WebServer
  readonly #turns: Turns

  /** Rejects if the port is in use or not allowed. */
  static async listen(backend: Backend, { host, port, onError }: ListenOptions): Promise<DemoServer> {
    const demo = new DemoServer(backend, onError)
    await demo.#web.listen(host, port)
    return demo
  }

  private constructor(backend: Backend, onError: ListenOptions['onError']) {
    this.#backend = backend
    this.scoreboard = new Scoreboard(POLICY_NAMES, backend.nodes)
    this.#turns = new Turns(backend)

    const listeners = new Map(backend.policies.map(policy => [policy.name, this.#photoListener(policy)]))
    const underCurrentPolicy: Handler = (req, res) => listeners.get(this.#turns.current)!(req, res)
    const routes = new Map<string, Handler>([
      ['GET /', (req, res) => this.#showPage(req, res)],
      ['GET /app.js', (_, res) => send(res, 200, 'text/javascript', pageFile('replicas.js'))],
      ['GET /log-line.js', (_, res) => send(res, 200, 'text/javascript', pageFile('log-line.js'))],
      ['GET /log-line.css', (_, res) => send(res, 200, 'text/css', pageFile('log-line.css'))],
      ['POST /settings', (req, res) => this.#change(req, res)],
      ['POST /promote', (_, res) => this.#turns.betweenHandovers(() => this.#promote(res))],
      ['POST /photos', (req, res) => this.#turns.betweenHandovers(() => underCurrentPolicy(req, res))],
    ])
    this.#web = new WebServer({
      handlerFor: route =>
        routes.get(route) ??
        (Object.hasOwn(photoRoutes, route) ? underCurrentPolicy : dashboardHandler(route, backend.dashboards)),
      state: () => this.state,
      onError,
    })
  }

  get url(): string {
    return this.#web.url
  }

  get state(): DemoState {
    const { lagMs, preset, nodes, blocked } = this.#backend
    const policy = this.#turns.current
    const { primary, down, failover } = this.#backend.clusterOf(policy)
    const scores = this.scoreboard.scores()
    const positions = this.#backend.positionsOf(policy)
    return { policy, lagMs, preset, nodes, primary, down, positions, failover: { ...failover.state, blocked }, scores }
  }

  /** Once this resolves, the policy decides which server answers the application's reads. */
  usePolicy(name: PolicyName): Promise<void> {
    return this.#turns.passTo(name)
  }

  async close(): Promise<void> {
    await this.#web.close()
    await this.#turns.settled()
  }

  #photoListener(policy: Policy<PolicyName>): Handler {
    const primary = () => this.#backend.clusterOf(policy.name).primary
    const lastProfiles = new LastProfiles<PhotoRow>()
    return policy.listener((req, res, store) =>
      photoRoutes[routeOf(req)]!(req, res, store, {
        policy: policy.name,
        scoreboard: this.scoreboard,
        primary,
        lastProfiles,
        explain: route => explainRead(policy.name, route, primary()),
      }),
    )
  }

  #showPage(req: IncomingMessage, res: ServerResponse): void {
    authorOf(req, res)
    sendHtml(res, demoPage(this.state))
  }

  async #change(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const form = await readForm(req)
    const lag = form.get('lagMs')
    const lagMs = Number(lag ?? 0)
    const policy = this.#backend.policies.find(({ name }) => name === form.get('policy'))
    const preset = presetNamed(form.get('preset'))
    const known = (policy !== undefined || !form.has('policy')) && (preset !== undefined || !form.has('preset'))
    if (!known || lag === '' || !Number.isInteger(lagMs) || lagMs < 0 || lagMs > MAX_LAG_MS) {
      return sendText(
        res,
        400,
        `Expected policy (${POLICY_NAMES.join(', ')}), preset (${PRESET_NAMES.join(', ')}) or lagMs (0 to ${MAX_LAG_MS}).`,
      )
    }

    if (policy !== undefined) await this.usePolicy(policy.name)
    if (preset !== undefined && preset !== this.#backend.preset) {
      await this.#backend.usePreset(preset)
      // The old numbers belong to the old preset.
      this.scoreboard.reset('tidemark')
    }

    if (lag !== null) await this.#backend.setLag(lagMs)
    if (form.has('reset')) this.scoreboard.reset()
    this.#web.sendState(res)
  }

  async #promote(res: ServerResponse): Promise<void> {
    const { blocked } = this.#backend
    if (blocked !== null) return sendText(res, 409, blocked)
    await this.#backend.promote((message, error) => this.#web.logError(message, error))
    this.#web.sendState(res)
  }
}
