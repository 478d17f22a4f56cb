import { Tidemark } from 'tidemark/postgres'

export const db = Tidemark.open(JSON.parse(process.env.DATABASE))
