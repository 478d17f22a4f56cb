export { duration } from '../core/time/duration.ts'

const UNITS = ['B', 'kB', 'MB', 'GB', 'TB']

/** `0 B`, `24 kB`, `1.5 GB`. */
export function bytes(count: number): string {
  let unit = 0
  let value = count
  while (value >= 1_000 && unit < UNITS.length - 1) {
    value /= 1_000
    unit++
  }
  return `${unit === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${UNITS[unit]}`
}

/** A number with its noun: `1 replica`, `2 replicas`. */
export function count(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`
}
