/** Serves the real dashboard of each of a demo's databases, under `/dashboard/<name>/`. */
import { type Dashboard, dashboard } from '../../dashboard/dashboard.ts'
import { toNodeListener } from '../../dashboard/node-listener.ts'
import { CANARY_DEFAULTS } from '../../engines/sql/tables/canary.ts'
import type { ToolDatabase } from '../../verify/engines/tool-engine.ts'
import { MAX_LAG_MS } from './cluster/lagging-cluster.ts'
import type { CompleteDatabase } from './policies/complete-database.ts'
import { type Html, html } from './web/html.ts'
import type { Handler } from './web/web-server.ts'

/** Also starts the canary, whose results the dashboard shows. It runs until `db` is closed. */
export function startDashboard(db: ToolDatabase): Dashboard {
  const complete = db as CompleteDatabase
  complete.canary({ timeoutMs: MAX_LAG_MS + CANARY_DEFAULTS.timeoutMs })
  return dashboard(complete)
}

/** The handler for a route such as `GET /dashboard/eu/app.js`. `undefined`: the route belongs to no dashboard. */
export function dashboardHandler(route: string, dashboards: ReadonlyMap<string, Dashboard>): Handler | undefined {
  const [, name = ''] = /^\w+ \/dashboard\/([^/]+)/.exec(route) ?? []
  const page = dashboards.get(name)
  return page && toNodeListener(page)
}

/** `titles`: the text of each link, by the name in its path. */
export function dashboardLinks(titles: Readonly<Record<string, string>>): Html {
  const links = Object.entries(titles).map(([name, title]) => html` <a href="/dashboard/${name}/" target="_blank">${title}</a>`)
  return html`<nav aria-label="Dashboards">Dashboard:${links}</nav>`
}
