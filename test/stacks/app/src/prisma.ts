/** What Prisma 6 and 7 share. */
import type { Library, Queries } from './stack.js'

interface Models {
  readonly event: {
    findUnique(args: { where: { id: number } }): PromiseLike<unknown>
    create(args: { data: { id: number } }): PromiseLike<unknown>
  }
}

const queriesOf = ({ event }: Models): Queries => ({
  find: id => event.findUnique({ where: { id } }).then(row => (row === null ? [] : [row])),
  add: id => event.create({ data: { id } }),
})

interface Client extends Models {
  $transaction(work: (models: Models) => Promise<unknown>, options: { maxWait: number; timeout: number }): Promise<unknown>
}

export const libraryOf = (prisma: Client): Library => ({
  ...queriesOf(prisma),
  transaction: work => prisma.$transaction(models => work(queriesOf(models)), { maxWait: 60_000, timeout: 60_000 }),
})
