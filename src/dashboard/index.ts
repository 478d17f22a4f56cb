/** The entry point `tidemark/dashboard`: a web page that shows what Tidemark does. */
export { type Dashboard, type DashboardOptions, dashboard, type ShownDatabase } from './dashboard.js'
export { toNodeListener } from './node-listener.js'
export type { ShownBudget } from './shown-budget.js'
