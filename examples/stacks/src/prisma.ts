// Express and Prisma. One client serves all requests, and Prisma batches findUnique and transactions.
import { createServer } from 'node:http'
import { PrismaPg } from '@prisma/adapter-pg'
import express from 'express'
import { readYourWrites } from 'tidemark/express' // sessions
import { readYourWrites as inPrisma } from 'tidemark/prisma' // sessions
import { db, listen, user } from './common.js'
import { PrismaClient } from './generated/client.js'

const prisma = new PrismaClient({ adapter: new PrismaPg(db.pool) }) //
  .$extends(inPrisma(db)) // sessions

const app = express()
app.use(readYourWrites(db, { user })) // sessions

app.post('/photos', express.urlencoded(), async (req, res) => {
  res.json(await prisma.photo.create({ data: { author: user(req), caption: req.body.caption } }))
})
app.get('/photos/:id', async (req, res) => {
  res.json(await prisma.photo.findUnique({ where: { id: Number(req.params.id) } }))
})
app.delete('/photos/:id', async (req, res) => {
  const author = user(req)
  const [, left] = await prisma.$transaction([
    prisma.photo.deleteMany({ where: { id: Number(req.params.id), author } }),
    prisma.photo.count({ where: { author } }),
  ])
  res.json({ left })
})

listen(createServer(app))
