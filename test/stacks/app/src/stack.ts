import type { ClientBase } from 'pg'
import type { Tidemark, TidemarkConfig } from 'tidemark/postgres'

/** What the pages ask of a library. Each function sends one statement that names the table `events`. */
export interface Queries {
  find(id: number): PromiseLike<unknown[]>
  add(id: number): PromiseLike<unknown>
}

export interface Library extends Queries {
  /** Runs `work` in a plain transaction. */
  transaction(work: (queries: Queries) => Promise<unknown>): PromiseLike<unknown>
}

/** A module of the folder `stacks`. The manual quotes `byRecipe`. */
export interface Stack {
  withOwnPool(url: string): Promise<Library>
  byRecipe(config: TidemarkConfig): Promise<[Tidemark, Library]>
}

export const DATE_OID = 1082
/** The time zone of neither the server nor the process. */
export const SET_ZONE = "SET TIME ZONE 'Asia/Tokyo'"
/** Shows the connection's time zone in a row. */
export const LOCAL_TIME = 'at::text as local'

/** An application's own set-up of a connection. */
export async function onConnect(client: ClientBase): Promise<void> {
  client.setTypeParser(DATE_OID, text => text)
  await client.query(SET_ZONE)
}
