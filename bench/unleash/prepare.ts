/** Lets Unleash create its tables, creates accounts through its API, and adds the flags and their history. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { withDeployment } from './deployment.ts'
import { type Credentials, HttpClient } from './http-client.ts'
import type { Build } from './install.ts'
import { PLAIN } from './modes.ts'
import { queryOnce, type Servers } from './servers.ts'

const BROWSERS = 30
const SCRIPTS = 6
const EDITOR_ROLE = 2
/** The account that every new installation of Unleash has. */
const ADMIN_LOGIN = { username: 'admin', password: 'unleash4all' }

export type Accounts = Record<'browsers' | 'scripts' | 'sdks', Credentials[]>

export async function prepare(servers: Servers, build: Build): Promise<Accounts> {
  const accounts = await withDeployment(servers, { mode: PLAIN, build, migrates: true }, ({ port }) => createAccounts(port))

  const data = readFileSync('bench/unleash/data.sql', 'utf8')
  const grants = execFileSync(process.execPath, [build.cli, 'grants', 'app'], { encoding: 'utf8' })
  for (const text of [data, grants, 'vacuum analyze']) await queryOnce(servers.primary.adminUrl, text)
  return accounts
}

async function createAccounts(port: number): Promise<Accounts> {
  const accounts: Accounts = { browsers: [], scripts: [], sdks: [] }
  const admin = await signIn(port, ADMIN_LOGIN)

  for (let n = 0; n < BROWSERS + SCRIPTS; n++) {
    const login = { username: `user-${n}`, password: 'Low tide at 7 sharp!' }
    const body = { ...login, rootRole: EDITOR_ROLE, sendEmail: false }
    await admin.send({ method: 'POST', path: '/api/admin/user-admin', body })

    const user = await signIn(port, login)
    const token = { description: 'script', expiresAt: '2099-01-01T00:00:00Z' }
    if (n < BROWSERS) accounts.browsers.push({ cookies: user.cookies })
    else accounts.scripts.push(await createKey(user, '/api/admin/user/tokens', token))
  }

  for (const environment of ['development', 'production']) {
    const token = { tokenName: environment, type: 'backend', environment, projects: ['*'] }
    accounts.sdks.push(await createKey(admin, '/api/admin/api-tokens', token))
  }
  return accounts
}

async function signIn(port: number, login: typeof ADMIN_LOGIN): Promise<HttpClient> {
  const client = new HttpClient(port)
  await client.send({ method: 'POST', path: '/auth/simple/login', body: login })
  return client
}

async function createKey(client: HttpClient, path: string, body: object): Promise<Credentials> {
  const reply = await client.send({ method: 'POST', path, body })
  return { key: reply.json<{ secret: string }>().secret }
}
