/** An application process. It gets its servers as an argument, and answers each {@link Request} of its parent. */
import type { RowDataPacket } from 'mysql2'
import { tidemark } from '../../../src/engines/mysql/index.ts'

export interface Request {
  readonly id: number
  readonly sql: string
  readonly token?: string | undefined
}

export interface Answer {
  readonly id: number
  readonly token?: string
  readonly rows?: readonly RowDataPacket[]
  readonly possiblyLost?: boolean | undefined
  readonly error?: string
}

const db = await tidemark({ ...JSON.parse(process.argv[2]!), logger: { warn() {} } })

async function answer({ id, sql, token }: Request): Promise<Answer> {
  const session = db.session(token)
  try {
    const [rows] = await session.run(() => db.pool.promise().query<RowDataPacket[]>(sql, [id]))
    return { id, rows, token: session.token(), possiblyLost: session.lastOutcome?.possiblyLost }
  } catch (error) {
    return { id, error: (error as { code?: string }).code ?? String(error) }
  }
}

process.on('message', async (request: Request) => process.send!(await answer(request)))
process.on('disconnect', () => process.exit())
process.send!('ready')
