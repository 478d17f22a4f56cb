export {
  type Alert,
  type BudgetStatus,
  ErrorBudget,
  type ErrorBudgetOptions,
  errorBudget,
  type Objective,
} from './error-budget.ts'
export { type OpenTelemetryOptions, openTelemetry } from './opentelemetry.ts'
export { type Exporter, type PrometheusOptions, prometheus } from './prometheus.ts'
