// Needs: create table logins (id text primary key, name text); create table notes (name text, text text)
import { Tidemark } from 'tidemark/postgres'

export const db = Tidemark.open({
  primary: process.env.PRIMARY_URL!,
  replicas: process.env.REPLICA_URL,
  guarantee: 'read-your-writes',
  secret: process.env.TIDEMARK_SECRET,
})
