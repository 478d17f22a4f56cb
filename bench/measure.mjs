// All benchmarks measure in this way: the variants take turns within one run, in a changing order. So other load on the machine
// affects all of them equally. The result is the ratio to the baseline, for each round.

/**
 * Runs `work` for `forMs`, `inFlight` at a time. Returns operations per second, and CPU microseconds of this process per operation.
 * The CPU time is meaningful even on a busy machine, or when the server or its disk is the slow part.
 */
export async function measured(work, inFlight, forMs, cpuUsage = () => process.cpuUsage()) {
  const before = await cpuUsage()
  const startedAt = performance.now()
  const end = startedAt + forMs
  let done = 0
  const lane = async () => {
    while (performance.now() < end) {
      await work()
      done++
    }
  }
  await Promise.all(Array.from({ length: inFlight }, lane))
  const perSecond = (done * 1000) / (performance.now() - startedAt)
  const { user, system } = await cpuUsage()
  return { perSecond, cpuUs: (user + system - before.user - before.system) / done }
}

/**
 * `variants`: { name: work }, or { name: { work, enter } }, where `enter` prepares a turn and returns a function that ends it. Returns
 * { name: [one measurement for each round] }. A variant that runs in another process also has that one's `cpuUsage`.
 */
export async function rounds(variants, { inFlight, rounds, roundMs, progress }) {
  const names = Object.keys(variants)
  const samples = Object.fromEntries(names.map(name => [name, []]))
  const turn = async name => {
    const { work = variants[name], enter, cpuUsage } = variants[name]
    const leave = await enter?.()
    try {
      return await measured(work, inFlight, roundMs, cpuUsage)
    } finally {
      await leave?.()
    }
  }
  for (const name of names) await turn(name)
  for (let round = 0; round < rounds; round++) {
    progress(`${names.join(' / ')}, ${inFlight} in flight: round ${round + 1} of ${rounds}`)
    const order = names.map((_, i) => names[(i + round) % names.length])
    for (const name of order) samples[name].push(await turn(name))
  }
  return samples
}

/**
 * The first variant is the baseline. Returns { name: { median, min, max, cpu } }: ratios of throughput, and `cpu` microseconds of
 * CPU per operation, of the baseline and of the variant, with the median and the range of the ratios.
 */
export async function ratios(variants, settings) {
  const samples = await rounds(variants, settings)
  const [first, ...others] = Object.keys(variants)
  const baseline = samples[first]
  return Object.fromEntries(others.map(name => [name, ratioOf(baseline, samples[name])]))
}

function ratioOf(baseline, samples) {
  const by = measure => samples.map((sample, i) => sample[measure] / baseline[i][measure])
  const cpuUs = of => round(median(of.map(sample => sample.cpuUs)), 1)
  const cpu = {
    baselineUs: cpuUs(baseline),
    ownUs: cpuUs(samples),
    ratio: round(median(by('cpuUs')), 3),
    ...rangeOf(by('cpuUs')),
  }
  return { ...spread(by('perSecond')), cpu }
}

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
