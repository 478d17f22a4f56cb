import { Link } from '../network/link.ts'

/** The commands with which a replica asks for the log: COM_BINLOG_DUMP and COM_BINLOG_DUMP_GTID. */
const DUMP_COMMANDS = [0x12, 0x1e]

/** Delays the log on its way to one replica. MySQL's own delay counts whole seconds, and is off by up to one. */
export type LogRelay = Pick<Link, 'port' | 'delay' | 'close'>

/** Opens a relay to the port that `sourcePort` returns. The many round trips of a replica's login are not delayed. */
export function openLogRelay(sourcePort: () => number): Promise<LogRelay> {
  // A command is a packet with the sequence number 0, which follows three bytes of length.
  return Link.open(sourcePort, request => request[3] === 0 && DUMP_COMMANDS.includes(request[4]!))
}
