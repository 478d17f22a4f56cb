/** The weight of the newest sample. */
const SMOOTHING = 0.2

export function movingAverage(average: number, sample: number): number {
  return average + SMOOTHING * (sample - average)
}
