/**
 * Sends a client's queued statements before their turn, if the application has asked its driver to pipeline.
 *
 * **Only the sending is early.** The statements stay in the client's queue. At its turn each takes the answer that is on its way,
 * and goes through the usual steps: its session joins, its position is recorded, commit wait and the write policy hold it. So the
 * application hears of no commit earlier than it otherwise would, and results and errors keep their order.
 *
 * **Why that is sound on a pinned connection.**
 *
 * 1. A statement is sent early only when all before it have been sent, so the server runs them in their order.
 * 2. Only single reads and writes are. They neither begin nor end a transaction, so each knows whether it is in one. Any other
 *    statement waits for its turn, and so do all behind it. A COMMIT is therefore sent only when its sessions have joined.
 * 3. Everything that could refuse a statement is checked before it is sent. Afterwards only its answer can fail it.
 *
 * Without a connection, queued reads share one instead: see `read-group.ts`.
 */
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { Client, Running } from '../client-states/client-state.ts'
import { Pinned } from '../client-states/pinned.ts'
import type { SqlHeldConnection } from '../held-connection.ts'
import type { Queued } from './queued.ts'
import { ReadGroup } from './read-group.ts'

export class Pipeline<T extends SqlTypes> {
  readonly #client: Client<T>
  #last: Queued<T> | undefined
  #group: ReadGroup<T> | undefined
  /** False once a group's connection has taken no read, as behind a pooler. Each further try would cost a position query. */
  #formsGroups = true

  constructor(client: Client<T>) {
    this.#client = client
  }

  /** The connection on which a group of the client's reads is running. */
  get connection(): SqlHeldConnection<T> | undefined {
    return this.#group?.isRunning ? this.#group.connection : undefined
  }

  /** Call it for each job that enters the client's queue. `undefined`: one that nothing may overtake, such as a cursor. */
  add(queued: Queued<T> | undefined): void {
    const before = this.#last
    this.#last = queued
    if (before === undefined || queued === undefined) return

    before.next = queued
    if (before.finish !== undefined) this.#sendPinned(queued)
  }

  /** Call it at the statement's turn. `undefined`: it must be run in the usual way. */
  run(queued: Queued<T>): Running<T> | undefined {
    if (queued.finish === undefined) this.#sendPinned(queued)
    return queued.finish?.() ?? this.#runWithFollowers(queued)
  }

  #sendPinned(first: Queued<T>): void {
    const { state, heldConnection: connection } = this.#client
    if (!(state instanceof Pinned) || connection === undefined) return

    for (let queued: Queued<T> | undefined = first; queued !== undefined; queued = queued.next) {
      const statement = queued.prepare(this.#client, connection)
      queued.finish = statement && queued.sendOn(connection, statement)
      if (queued.finish === undefined) return
    }
  }

  #runWithFollowers(leader: Queued<T>): Running<T> | undefined {
    const client = this.#client
    if (client.heldConnection !== undefined || leader.next === undefined || !this.#formsGroups) return undefined

    return ReadGroup.send(client, leader)?.then(group => {
      this.#group = group
      this.#formsGroups = group.isRunning
      return leader.finish?.() ?? client.runNow(leader.input, leader.values, leader.options)
    })
  }
}
