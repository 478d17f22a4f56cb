import { prisma } from '../../prisma'

export const GET = async () => Response.json(await prisma.note.findMany())
export const POST = async () => Response.json(await prisma.note.create({ data: {} }))
