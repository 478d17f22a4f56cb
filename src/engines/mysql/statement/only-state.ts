/** Recognizes texts whose only purpose is state for later statements: see `SqlStatement.onlyLeavesState`. */
import type { Token } from './tokenize.ts'

const MAKES_STATE = /^(?:use|lock|prepare|xa (?:start|begin)|create(?: or replace)? temporary|handler (?:\S+ \. )?\S+ open) /
/** These change the server or an account, run another statement, or do what the reset does. */
const OTHER_SET = /^set (?:global |persist|@@global\.|@@persist|password |default |statement |(?:session )?\S+ = default $)/

/** A text that also reads or writes rows may use its state itself, as `SET @a = 1; SELECT @a` does. */
export function onlyLeavesState(statements: readonly (readonly Token[])[]): boolean {
  return statements.every(makesState)
}

function makesState(tokens: readonly Token[]): boolean {
  const head = `${tokens.slice(0, 6).join(' ')} `
  const calls = (name: string) => tokens.some((token, at) => token === name && tokens[at + 1] === '(')

  switch (tokens[0]) {
    case 'set':
      return !OTHER_SET.test(head)
    case 'flush':
      return tokens.includes('lock') || tokens.includes('export')
    case 'select':
    case 'do':
      return calls('get_lock') ? !calls('release_lock') : onlyAssigns(tokens)
    default:
      return MAKES_STATE.test(head)
  }
}

/** With a table, `@row := @row + 1` numbers the statement's own rows. */
function onlyAssigns(tokens: readonly Token[]): boolean {
  const selectsInto = tokens.some((token, at) => token === 'into' && tokens[at + 1]?.[0] === '@')
  return selectsInto || (tokens[2] === ':=' && !tokens.includes('from'))
}
