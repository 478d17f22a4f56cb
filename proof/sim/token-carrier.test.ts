import { expect, test } from 'vitest'
import { MAX_OFFSET, Position } from '../../src/core/position/position.ts'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { listItems, TOKEN_HEADER } from '../../src/http/protocol/carrier.ts'
import { Session } from '../../src/modes/sessions/session/session.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { EMPTY_HISTORY, joinHistories, UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { ResponseHeaders, tokenCarrier } from './token-carrier.ts'

const LOG = '7/1'
const at = (offset: bigint) => Position.at(LOG, offset)

/**
 * A device is in doubt about a write somewhere in a log, and sends a read with that doubt. An older write of the device commits
 * after that read, but its answer arrives first.
 */
test('an answer that settles a doubt does not remove the position of another write', () => {
  const clock = new VirtualClock()
  const codec = new TokenCodec({ secret: 'a secret of enough bytes', clock })
  const open = tokenExchange({
    session: (tokens, options = {}) =>
      Object.assign(new Session({ codec, clock }, tokens, options), { run: <T>(fn: () => T) => fn() }),
  })
  const carrier = tokenCarrier('header', () => 0.5)
  const held = () =>
    listItems(carrier.request().get(TOKEN_HEADER))
      .map(token => codec.decode(token))
      .reduce(joinHistories, EMPTY_HISTORY)
  const answer = (exchange: ReturnType<typeof open>) => {
    const response = new ResponseHeaders()
    exchange.apply(response)
    carrier.receive(response)
  }

  const writing = open(carrier.request())
  const doubting = open(carrier.request())
  doubting.session.causal.doubt(LOG, true)
  answer(doubting)
  expect(held()).toEqual({ ...UNCERTAIN_HISTORY, writes: at(MAX_OFFSET) })
  const reading = open(carrier.request())
  const { doubts } = reading.session.causal
  void writing.session.wrote(at(9n))
  answer(writing)
  reading.session.settle(at(5n), doubts)
  answer(reading)
  expect(held()).toEqual({ ...EMPTY_HISTORY, writes: at(9n) })
})
