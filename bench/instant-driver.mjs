// A driver that answers at once, without a server and without sockets. With it, only our own JavaScript is measured or traced.
import { EventEmitter } from 'node:events'

export const READ = { name: 'alone_read', text: '/* tidemark: replica */ SELECT caption FROM photos WHERE id = $1' }
export const WRITE = { name: 'alone_write', text: 'UPDATE photos SET caption = $2 WHERE id = $1' }

/** Answers wait here until the end of the event loop's turn, like answers of a socket. */
let answers = []
export function answerLater(callback, result) {
  answers.push([callback, result])
  if (answers.length === 1) setImmediate(answerAll)
}
function answerAll() {
  const due = answers
  answers = []
  for (const [callback, result] of due) callback(null, result)
}

let written = 0x3000100n
const lsn = offset => `0/${offset.toString(16)}`

/** The objects that the statements above use. */
const CATALOG = [
  { kind: 'relation', schema: 'public', name: 'photos', obstacle: null, uses: null },
  { kind: 'operator', schema: 'pg_catalog', name: '=', obstacle: null, uses: null },
]

export class Connection extends EventEmitter {
  pipeline = true
  connection = { stream: { cork() {}, uncork() {}, destroy() {} } }
  processID = 7
  constructor({ connectionString }) {
    super()
    this.host = new URL(connectionString).hostname
  }
  query(config, values, callback = values) {
    const result = this.#result(config.text ?? config)
    return typeof callback === 'function' ? answerLater(callback, result) : Promise.resolve(result)
  }
  #result(text) {
    if (text.startsWith('SELECT pg_catalog.pg_current_wal_insert_lsn')) {
      written += 64n
      return { rows: [[lsn(written)]] }
    }
    if (text.includes('obstacle')) return { rows: CATALOG }
    // The catalog's fingerprint. It never changes here.
    if (text.includes(' as sum,')) return { rows: [{ sum: '0', objects: 2 }] }
    if (/^SELECT (p|pg_catalog.pg_is_in)_?.?recover/.test(text)) return { rows: [this.#where()] }
    return { command: 'SELECT', rowCount: 1, fields: [], rows: [{ caption: 'caption' }] }
  }
  #where() {
    const recovering = this.host !== 'primary'
    const position = { recovering, received: lsn(2n ** 31n), applied: lsn(2n ** 31n), timeline: recovering ? '1' : '00000001' }
    return {
      ...position,
      system: '7',
      incarnation: `7/${this.host}/0`,
      pid: this.processID,
      version: 180_000,
      segment_size: '16777216',
      block_size: '8192',
      may_see: true,
      function_schema: null,
      search_path: null,
      stored: '{}',
    }
  }
  getTransactionStatus() {
    return 'I'
  }
  async connect(callback) {
    callback?.(null)
  }
  async end() {}
  unref() {}
  release() {}
}

export class Pool extends EventEmitter {
  options = { max: 16, connectionTimeoutMillis: 1_000 }
  idleCount = 0
  totalCount = 0
  waitingCount = 0
  constructor(config) {
    super()
    this.config = config
  }
  connect(callback) {
    this.totalCount++
    callback(null, new Connection(this.config))
  }
  async end() {}
}
