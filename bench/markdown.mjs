// Tables that can be read in a terminal and in a page.

/** The first `labels` columns are aligned left, and all others right. */
export function table(titles, rows, labels = 1) {
  const all = [titles, ...rows].map(row => row.map(String))
  const widths = titles.map((_, i) => Math.max(3, ...all.map(row => row[i].length)))
  const line = row => `| ${row.map((cell, i) => (i < labels ? cell.padEnd(widths[i]) : cell.padStart(widths[i]))).join(' | ')} |`
  const rule = widths.map((width, i) => (i < labels ? '---' : '--:').padStart(width, '-'))
  return [all[0], rule, ...all.slice(1)].map(line).join('\n')
}

export const percent = (share, digits = 0) => `${(share * 100).toFixed(digits)} %`
export const ratio = value => (Math.round(value * 100) / 100).toFixed(2)
export const count = value => Math.round(value).toLocaleString('en-US')
/** `null` stands for a time that saturation.mjs has withheld. */
export const milliseconds = (ms, unit = '') => (ms === null ? 'saturated' : `${ms < 100 ? ms.toFixed(1) : count(ms)}${unit}`)
export const distinct = (rows, key) => [...new Set(rows.map(row => row[key]))]

/** For example `0.42 (0.39–0.47)`. A single sample has no range. */
export function withRange(format, median, { min, max } = {}) {
  return min === max ? format(median) : `${format(median)} (${format(min)}–${format(max)})`
}
