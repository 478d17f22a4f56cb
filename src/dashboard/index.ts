/** The entry point `tidemark/dashboard`: a web page that shows what Tidemark does. */
export { type Dashboard, type DashboardOptions, dashboard, type ShownDatabase } from './dashboard.ts'
export { toNodeListener } from './node-listener.ts'
export type { ShownBudget } from './shown-budget.ts'
