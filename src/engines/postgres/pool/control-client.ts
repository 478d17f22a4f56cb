/**
 * The class in `pool.Client`. Kysely cancels a statement on a separate connection of this class, so that it need not wait for
 * a free one of the pool. No server knows a virtual PID (`virtual-pid.ts`), so these clients handle such a request themselves.
 */
import type pg from 'pg'
import { type Callback, callBack } from '../../sql/pool/callback.ts'
import { isSubmittable } from '../driver/cursors/submittable.ts'
import type { QueryInput } from '../driver/driver.ts'
import { cancelByVirtualPid } from '../send/virtual-pid.ts'

type Query = (this: pg.Client, ...args: unknown[]) => unknown

/** Returns a proxy rather than a subclass, so that the driver's own clients remain instances of it. */
export function controlClientClass(Client: typeof pg.Client): typeof pg.Client {
  return new Proxy(Client, {
    construct: (target, args, newTarget) =>
      Object.defineProperty(Reflect.construct(target, args, newTarget), 'query', {
        value: query,
        writable: true,
        configurable: true,
      }),
  })
}

function query(this: pg.Client, ...args: unknown[]): unknown {
  const send: Query = Object.getPrototypeOf(this).query
  const [input, values] = args
  const isStatement = input != null && !isSubmittable(input)
  const cancelling = isStatement ? cancelByVirtualPid(input as QueryInput, Array.isArray(values) ? values : undefined) : undefined
  if (cancelling === undefined) return send.apply(this, args)

  const result = cancelling.then(answer => send.call(this, answer))
  const callback = args.find(each => typeof each === 'function') as Callback<unknown> | undefined
  return callback === undefined ? result : callBack(result, callback)
}
