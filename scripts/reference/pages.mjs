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

/** The exports whose whole comment is shown, because the guides rely on it. The others get their first paragraph. */
export const IN_FULL = [
  'tidemark',
  'RoutedPool',
  'appliedOn',
  'tokenExchange',
  'tokenBaggage',
  'openTelemetry',
  'startMysqlCluster',
]

/**
 * The types whose members are only named, as are all those of `tidemark/engine`. Applications only pass these on, and those who
 * implement or inspect one need its whole declaration.
 */
export const OUTLINED = [
  ...['Position', 'TokenStore', 'CacheStore', 'HistogramSnapshot'],
  ...['HttpSession', 'HttpDatabase', 'HeaderReader', 'HeaderWriter', 'SetCookie', 'ShownBudget', 'ShownDatabase'],
  ...['Capabilities', 'ContractClient', 'ContractCluster', 'TestFramework'],
  // histories.md describes the records and the report.
  ...['HistoryReport', 'HistoryCounts', 'RuleReport', 'Violation'],
  ...['OperationRecord', 'VersionRecord', 'FinalRecord', 'GaugeRecord'],
]

/** The core's classes that `tidemark/engine` exports, with the members that are meant for engines. The others are not shown. */
export const ENGINE_MEMBERS = {
  Cluster: ['node', 'observe'],
  Session: ['constructor', 'lastOutcome', 'token'],
  Node: ['id', 'role', 'incarnation', 'connectionsFor'],
}

/** The pages in docs/reference that are not generated, with their titles. */
export const HANDWRITTEN = {
  'errors.md': 'Errors and warnings',
  'routing.md': 'Routing rules',
  'limits.md': 'Rare limits',
  'running-the-proxy.md': 'Running the proxy',
  'environments.md': 'Providers and tools',
  'formats.md': 'Formats',
  'cli.md': 'The `tidemark` command',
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
