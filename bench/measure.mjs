// Summarizes the rounds of a benchmark, and selects its rows.

export function spread(samples, digits = 3) {
  return { median: round(median(samples), digits), ...rangeOf(samples, digits) }
}

export function rangeOf(samples, digits = 3) {
  return { min: round(Math.min(...samples), digits), max: round(Math.max(...samples), digits) }
}

export function median(samples) {
  const sorted = [...samples].sort((a, b) => a - b)
  return (sorted[(sorted.length - 1) >> 1] + sorted[sorted.length >> 1]) / 2
}

export function round(value, digits) {
  return Number(value.toFixed(digits))
}

/** Whether the option `--only` selects this row. */
export function isChosen(name, only) {
  return only?.some(text => name.includes(text)) ?? true
}
