// An MCP server whose read-only tool uses replicas. Its clients keep no cookies, so start it with TOKEN_STORE=postgres.
import { createServer } from 'node:http'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { StreamableHTTPServerTransport } from '@modelcontextprotocol/sdk/server/streamableHttp.js'
import express from 'express'
import { readYourWrites } from 'tidemark/express'
import { z } from 'zod'
import { addPhoto, db, findPhoto, listen, user } from '../common.js'

const asResult = (value: unknown) => ({ content: [{ type: 'text' as const, text: JSON.stringify(value) }] })

function toolsOf(author: string): McpServer {
  const server = new McpServer({ name: 'photos', version: '1.0.0' })

  server.registerTool('add_photo', { inputSchema: { caption: z.string() } }, async ({ caption }) => {
    return asResult(await addPhoto(author, caption))
  })
  server.registerTool('find_photos', { inputSchema: { ids: z.array(z.number()) } }, async ({ ids }) => {
    db.currentSession?.setGuarantee('read-your-writes') // only in a tool that writes nothing
    const photos = []
    for (const id of ids) photos.push(await findPhoto(id))
    return asResult(photos)
  })
  return server
}

const app = express()
app.use(readYourWrites(db, { user }))

app.post('/mcp', express.json(), async (req, res) => {
  res.setHeader('Content-Type', 'text/event-stream') // before the SDK starts a tool

  const server = toolsOf(user(req))
  const transport = new StreamableHTTPServerTransport()
  res.on('close', () => server.close())
  await server.connect(transport)
  await transport.handleRequest(req, res, req.body)
})
app.get('/mcp', (_req, res) => res.sendStatus(405))

listen(createServer(app))
