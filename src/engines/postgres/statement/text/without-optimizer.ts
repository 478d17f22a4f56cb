/**
 * Keeps V8's optimizing compiler away from the parser on Node 24 and 25.
 *
 * The grammar is one WebAssembly function of 100 kB. These versions need about 600 MB to optimize it, which gets a
 * process killed in a small container, and saves only microseconds per parse. WebAssembly has no switch for a single
 * module, and other builds of the parser have the same function.
 *
 * V8 compiles each function at its first call, and only code that is compiled with tiering enabled ever asks for
 * optimization. So the process-wide flags are needed only during one synchronous parse.
 *
 * A heap snapshot or memory pressure would discard that code, and V8 would compile it again with tiering. One flag therefore
 * stays set, which keeps the unoptimized code of all WebAssembly modules in memory.
 */

const AFFECTED_NODE = /^2[45]\./
const TIERING_FLAG = /liftoff|wasm[-_](tier[-_]up|dynamic[-_]tiering)/

/** Calls `firstUse`. WebAssembly functions that it calls for the first time are never optimized. */
export function withoutOptimizer(firstUse: () => void): void {
  if (!needsFlags()) {
    firstUse()
    return
  }

  const { setFlagsFromString } = process.getBuiltinModule('node:v8')
  setFlagsFromString('--no-wasm-dynamic-tiering --no-wasm-tier-up --no-flush-liftoff-code')
  try {
    firstUse()
  } finally {
    setFlagsFromString('--wasm-dynamic-tiering --wasm-tier-up')
  }
}

function needsFlags(): boolean {
  // Bun and Deno report a version of Node, too.
  const { node, bun, deno } = process.versions
  const isAffected = AFFECTED_NODE.test(node) && bun === undefined && deno === undefined

  // Flags cannot be read, so restoring the defaults would overwrite the operator's choice.
  const operatorHasChosen = process.execArgv.some(flag => TIERING_FLAG.test(flag))
  return isAffected && !operatorHasChosen
}
