import { readYourWrites } from 'tidemark/next'
import { Tidemark } from 'tidemark/postgres'
import { config } from './config'

export const db = readYourWrites('app', () => Tidemark.open(config))
