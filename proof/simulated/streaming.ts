/**
 * Streaming replication. A standby's receiver asks its upstream server for the log, beginning with the first record
 * that the standby lacks. The upstream server sends only records that it has on disk. So even after a crash, it has
 * everything that its standbys have.
 */
import type { Channel, Network } from './network.ts'
import type { ServerProcess, ServerTimes } from './server-process.ts'
import type { Wal, WalRecord } from './wal.ts'

/** What replication needs of the servers at both ends. See `server.ts`. */
interface Server extends ServerProcess {
  readonly context: { readonly network: Network; readonly times: ServerTimes; serverOf(id: string): Server | undefined }
  readonly wal: Wal
  readonly flushed: number
  readonly applied: number
  readonly recovering: boolean
  readonly dropsRecords: boolean
  readonly senders: Senders
  startFor(standby: Server, count: number): number | undefined
  received(records: readonly WalRecord[]): void
  truncate(position: number): void
}

/** The stream of the log from one server to one standby. Ends when either server or the link between them fails. */
class Stream {
  readonly receiver: Receiver
  readonly upstream: Server
  /** How many records have been sent. */
  sent = 0
  timeline = 0
  open = true
  readonly toUpstream: Channel
  readonly toStandby: Channel
  readonly #upstreamIncarnation: number

  constructor(receiver: Receiver, upstream: Server) {
    const { server } = receiver
    this.receiver = receiver
    this.upstream = upstream
    this.#upstreamIncarnation = upstream.life
    const { network } = server.context
    this.toUpstream = network.channel(server.id, upstream.id, () => this.break())
    this.toStandby = network.channel(upstream.id, server.id, () => this.break())
  }

  get isStale(): boolean {
    return this.upstream.state !== 'dead' && this.upstream.life !== this.#upstreamIncarnation
  }

  /** Sends a message to the standby, which handles it when it is not frozen. */
  tell(arrive: () => void): void {
    this.toStandby.send(() => this.receiver.server.whenAwake(() => this.open && arrive()))
  }

  break(): void {
    if (!this.open) return
    this.open = false
    this.toUpstream.close()
    this.toStandby.close()
    this.upstream.senders.drop(this)
    this.receiver.lost(this)
  }
}

/** The sending side: the streams of a server to its standbys. The server may be a standby itself. */
export class Senders {
  readonly #server: Server
  readonly #streams = new Set<Stream>()

  constructor(server: Server) {
    this.#server = server
  }

  /** A standby that has `count` records asks for the rest of the log. */
  request(stream: Stream, count: number): void {
    const server = this.#server
    if (server.state === 'dead') return
    const from = server.state === 'running' ? server.startFor(stream.receiver.server, count) : undefined
    if (from === undefined) {
      stream.toStandby.send(() => stream.break())
      return
    }
    stream.sent = from
    this.#streams.add(stream)
    this.#announce(stream)
    this.#send(stream)
  }

  /** Sends records that are on disk and were not sent yet. */
  pump(): void {
    for (const stream of this.#streams) this.#send(stream)
  }

  /** Tells all standbys that this server has begun a new timeline. They receive the rest of the old timeline first. */
  switchTimeline(): void {
    for (const stream of this.#streams) this.#announce(stream)
  }

  drop(stream: Stream): void {
    this.#streams.delete(stream)
  }

  close(notifiesStandbys: boolean): void {
    for (const stream of this.#streams) if (notifiesStandbys) stream.toStandby.send(() => stream.break())
    this.#streams.clear()
  }

  #announce(stream: Stream): void {
    const { timeline, ancestors } = this.#server.wal
    const keep = this.#server.wal.records[stream.sent - 1]?.end ?? 0
    stream.tell(() => stream.receiver.follow(stream, timeline, ancestors, keep))
  }

  #send(stream: Stream): void {
    const { wal, flushed } = this.#server
    const count = wal.countUpTo(flushed)
    if (count <= stream.sent) return
    const records = wal.records.slice(stream.sent, count)
    stream.sent = count
    stream.tell(() => stream.receiver.server.received(records))
  }
}

/** The part of a standby that receives the log from its upstream server. */
export class Receiver {
  readonly server: Server
  /** The server to stream from. */
  upstream: string | undefined
  /** The timeline that the standby receives. `null` while it receives nothing. */
  timeline: number | null = null
  #stream: Stream | undefined
  #trying = 0

  constructor(server: Server) {
    this.server = server
  }

  get streaming(): boolean {
    return this.timeline !== null
  }

  /** From now on, receives the log from the server `upstream`. `undefined`: receives nothing. */
  followServer(upstream: string | undefined): void {
    this.upstream = upstream
    this.stop()
    if (this.server.state === 'running' && this.server.recovering) this.start()
  }

  start(): void {
    const { server } = this
    const trying = ++this.#trying
    const again = () => {
      if (trying !== this.#trying || !server.recovering) return
      // An upstream server that has lost its power does not end the stream. After its restart it does not know the
      // stream any more.
      if (this.#stream?.isStale) this.#stream.break()
      if (this.#stream === undefined) this.#connect()
      server.later(server.context.times.receiverRetryMs, again)
    }
    again()
  }

  stop(): void {
    this.#trying++
    const stream = this.#stream
    this.#stream = undefined
    this.timeline = null
    stream?.break()
  }

  /**
   * Handles the upstream server's message that it now sends the log of `timeline`. Removes all records after the
   * position `keep`, since they belong to an abandoned timeline.
   */
  follow(stream: Stream, timeline: number, ancestors: Server['wal']['ancestors'], keep: number): void {
    if (stream !== this.#stream) return
    const { wal, applied, dropsRecords } = this.server
    // Since its request, the standby has applied a record that the upstream server's history lacks.
    if (dropsRecords && wal.countUpTo(keep) < applied) {
      stream.break()
      return
    }
    if (dropsRecords && wal.end > keep) this.server.truncate(keep)
    wal.timeline = timeline
    wal.ancestors = ancestors
    this.timeline = timeline
  }

  lost(stream: Stream): void {
    if (stream !== this.#stream) return
    this.#stream = undefined
    this.timeline = null
  }

  #connect(): void {
    const { server } = this
    const upstream = this.upstream === undefined ? undefined : server.context.serverOf(this.upstream)
    if (upstream === undefined) return
    const stream = new Stream(this, upstream)
    this.#stream = stream
    const count = server.wal.records.length
    stream.toUpstream.send(() => upstream.whenAwake(() => stream.open && upstream.senders.request(stream, count)))
  }
}
