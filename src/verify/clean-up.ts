/**
 * Runs `work`, then `cleanUp`, even if `work` fails. If both fail, this rejects with the error of `work`, and `warn` gets the
 * error of `cleanUp`: the operator must learn what is left behind.
 */
export async function withCleanUp<T>(
  work: () => Promise<T>,
  cleanUp: () => Promise<void>,
  warn: (message: string) => void,
): Promise<T> {
  let result: T
  try {
    result = await work()
  } catch (error) {
    await cleanUp().catch(problem => warn(problem instanceof Error ? problem.message : String(problem)))
    throw error
  }

  await cleanUp()
  return result
}

/**
 * Waits until all promises have settled. At the first error, calls `stop` with it, to end the other work early.
 * Rejects with that error when all have settled.
 */
export async function allEnded(work: readonly Promise<unknown>[], stop: (reason: unknown) => void): Promise<void> {
  let first: { readonly error: unknown } | undefined
  await Promise.allSettled(
    work.map(each =>
      each.catch((error: unknown) => {
        // `stop` makes the others fail with the same reason, so only the first error matters.
        first ??= { error }
        stop(error)
        throw error
      }),
    ),
  )
  if (first !== undefined) throw first.error
}
