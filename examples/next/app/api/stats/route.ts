import { db } from '../../../db'

export function GET() {
  return Response.json(db.stats().reads)
}
