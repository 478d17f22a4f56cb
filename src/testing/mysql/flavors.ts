/** What differs between MySQL and MariaDB in a test cluster. */

/** `'mysql'` or `'mariadb'`. */
export type MysqlFlavor = 'mysql' | 'mariadb'

type Settings = Readonly<Record<string, string>>

export interface Flavor {
  readonly title: string
  readonly program: string
  /** The environment variable that names the folder of the program. */
  readonly variable: string
  readonly settings: Settings
  readonly serial: Settings
  readonly parallel: Settings
  /** The strongest of the server's variables that refuse writes. */
  readonly readOnly: string
  /** Takes host, port, user, password, and whether the server has GTIDs. */
  readonly changeSource: (options: { port: number; user: string; password: string; gtids: boolean }) => string
  /** Makes a server that has written, or its copy, continue from the end of its own log. */
  readonly continueOwnLog: readonly string[]
  /** The variable with everything that the server has logged. */
  readonly logged: string
  /** An expression: whether the replica has applied the position `?`. */
  readonly hasApplied: string
  /** The columns of SHOW REPLICA STATUS. */
  readonly columns: Readonly<Record<'received' | 'receiving' | 'source', string>>
}

export const FLAVORS: Readonly<Record<MysqlFlavor, Flavor>> = {
  mysql: {
    title: 'MySQL',
    program: 'mysqld',
    variable: 'TIDEMARK_MYSQL_BIN',
    settings: {
      mysqlx: 'OFF',
      gtid_mode: 'ON',
      enforce_gtid_consistency: 'ON',
      skip_replica_start: 'ON',
      relay_log_recovery: 'ON',
      innodb_redo_log_capacity: '16M',
      innodb_log_buffer_size: '4M',
      // These threads spin while they wait.
      innodb_log_writer_threads: 'OFF',
    },
    serial: { replica_parallel_workers: '1' },
    parallel: { replica_parallel_workers: '4' },
    readOnly: 'super_read_only',
    changeSource: ({ port, user, password, gtids }) =>
      `CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = ${port}, SOURCE_USER = '${user}',
        SOURCE_PASSWORD = '${password}', SOURCE_SSL = 0, GET_SOURCE_PUBLIC_KEY = 1, SOURCE_CONNECT_RETRY = 1,
        SOURCE_RETRY_COUNT = 86400, SOURCE_AUTO_POSITION = ${Number(gtids)}`,
    continueOwnLog: [],
    logged: '@@global.gtid_executed',
    hasApplied: 'GTID_SUBSET(?, @@global.gtid_executed)',
    columns: { received: 'Retrieved_Gtid_Set', receiving: 'Replica_IO_Running', source: 'Source_Server_Id' },
  },
  mariadb: {
    title: 'MariaDB',
    program: 'mariadbd',
    variable: 'TIDEMARK_MARIADB_BIN',
    settings: {
      log_slave_updates: 'ON',
      binlog_format: 'ROW',
      skip_slave_start: 'ON',
      character_set_server: 'utf8mb4',
      innodb_log_file_size: '16M',
      aria_pagecache_buffer_size: '4M',
    },
    serial: { slave_parallel_threads: '0' },
    parallel: { slave_parallel_threads: '4', slave_parallel_mode: 'optimistic' },
    readOnly: 'read_only',
    changeSource: ({ port, user, password }) =>
      `CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = ${port}, MASTER_USER = '${user}',
        MASTER_PASSWORD = '${password}', MASTER_SSL = 0, MASTER_CONNECT_RETRY = 1, MASTER_USE_GTID = slave_pos`,
    continueOwnLog: ['SET GLOBAL gtid_slave_pos = @@global.gtid_binlog_pos'],
    logged: '@@global.gtid_binlog_pos',
    hasApplied: 'MASTER_GTID_WAIT(?, 0) = 0',
    columns: { received: 'Gtid_IO_Pos', receiving: 'Slave_IO_Running', source: 'Master_Server_Id' },
  },
}
