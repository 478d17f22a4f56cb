const COMMENT_OR_SPACE = /\/\*.*?\*\/|\/\/[^\n]*|\s/gs
/** Matches `function noop() {}`, `() => {}` and `() => undefined`, once comments and spaces are removed. */
const EMPTY_FUNCTION = /^[\w$]*\(\)(?:=>)?(?:\{\}|undefined|void0|null)$/

/** Whether a function has neither parameters nor code. It is false for a bound function, whose source is hidden. */
export function doesNothing(code: (...args: never[]) => unknown): boolean {
  const source = Function.prototype.toString.call(code)
  return EMPTY_FUNCTION.test(source.replace(COMMENT_OR_SPACE, ''))
}
