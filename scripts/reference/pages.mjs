// The layout of the reference.

/**
 * Each page lists the package's subpaths that it describes, and the names to put first. Order matters, because a name or an
 * option is described only on the first page that has it.
 */
export const PAGES = {
  postgres: {
    title: 'PostgreSQL',
    subpaths: ['postgres', 'prisma'],
    first: ['tidemark', 'Tidemark', 'PostgresSession', 'postgresTokenStore'],
  },
  mysql: { title: 'MySQL and MariaDB', subpaths: ['mysql'], first: ['tidemark', 'Tidemark', 'MysqlSession'] },
  http: {
    title: 'HTTP middleware',
    subpaths: ['express', 'fastify', 'hono', 'koa', 'next', 'node', 'fetch', 'websocket', 'http'],
  },
  adapters: { title: 'ORM adapters', subpaths: ['knex', 'sequelize', 'typeorm'], first: ['attach'] },
  proxy: { title: 'The proxy within a Node process', subpaths: ['proxy'], first: ['startProxy'] },
  strategies: { title: 'Sessions, statistics, strategies, caches and errors', subpaths: ['.'], first: ['Session'] },
  'redis-stores': { title: 'Redis stores', subpaths: ['redis-stores'] },
  observe: { title: 'Exporters, alerts and the dashboard', subpaths: ['observe', 'dashboard'] },
  testing: { title: 'Test clusters and checks', subpaths: ['testing'], first: ['startCluster', 'Cluster'] },
  engine: { title: 'Writing an engine', subpaths: ['engine'] },
}

/** The interfaces of the objects that applications and engines call. They are described like classes, before the other types. */
export const MAIN_OBJECTS = ['Tidemark', 'Session', 'PostgresSession', 'MysqlSession', 'Database', 'Executor']

/** The core's classes that `tidemark/engine` exports, with the members that are meant for engines. The others are not shown. */
export const ENGINE_MEMBERS = {
  Cluster: ['node', 'observe'],
  Session: ['constructor', 'lastOutcome', 'token'],
  Node: ['id', 'role', 'incarnation', 'connectionsFor'],
}

/** The pages in docs/reference that are not generated, with their titles. */
export const HANDWRITTEN = {
  'errors.md': 'Errors and warnings',
  'glossary.md': 'Glossary',
  'routing.md': 'Routing rules',
  'limits.md': 'Rare limits',
  'sessions.md': 'Sessions in detail',
  'pool.md': 'The pool in detail',
  'two-pools.md': 'Two pools in detail',
  'token-stores.md': 'Token stores in detail',
  'regions.md': 'Writable regions in detail',
  'running-the-proxy.md': 'Running the proxy',
  'procedures.md': 'Maintenance procedures',
  'libraries.md': 'Notes on ORMs',
  'environments.md': 'Providers, poolers and tools',
  'formats.md': 'Formats',
  'cli.md': 'The `tidemark` command',
  'verify.md': 'A run of `tidemark verify`',
  'histories.md': 'Histories',
}

/** The groups of `tidemark()`'s options. Options that are not listed go into {@link LAST_GROUP}. */
export const OPTION_GROUPS = {
  'Essential options': ['primary', 'replicas', 'secret', 'guarantee', 'useReplicas', 'pool', 'logger'],
  'Failover and topology options': ['failoverWaitMs', 'authority', 'lostWrites', 'nodes', 'monitor', 'region', 'regions'],
  'Routing options': [
    'store',
    'deferBegin',
    'commitWaitMs',
    'latestByTable',
    'scopes',
    'writesWithoutSession',
    'preset',
    'ladder',
    'writePolicy',
  ],
}

export const LAST_GROUP = 'Tuning options'

/** In all other tables, these options come first. */
export const FIRST_OPTIONS = ['primary', 'replicas', 'url', 'secret', 'user', 'guarantee', 'useReplicas', 'pool', 'store']
