import { Tidemark } from 'tidemark/mysql'
import { readYourWrites } from 'tidemark/next'

export const db = readYourWrites('app', () => Tidemark.open(JSON.parse(process.env.DATABASE)))
