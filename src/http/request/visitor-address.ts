/**
 * Finds the address by which anonymous visitors share the fair queues, where the application trusts no proxy.
 *
 * A private peer is usually a load balancer. As one caller, all its visitors together would get the share of one user,
 * and time out in a backlog that a plain pool survives. A forged address only selects a queue, as a second real one would.
 */
import { BlockList, isIP } from 'node:net'
import { RecentMap } from '../../core/support/recent-map.ts'
import type { SessionOptions } from '../../modes/sessions/session/session.ts'
import type { HeaderReader } from '../protocol/headers.ts'

const LOOPBACK = subnets('127.0.0.0/8', '::1/128')
const PRIVATE = subnets(
  '10.0.0.0/8',
  '172.16.0.0/12',
  '192.168.0.0/16',
  '100.64.0.0/10',
  '169.254.0.0/16',
  'fc00::/7',
  'fe80::/10',
)
const MAX_HOPS = 8
const MAX_KNOWN_ADDRESSES = 100

type AddressKind = 'loopback' | 'private' | 'public'

/** Each check of a `BlockList` creates a native object, and most requests come from the same few proxies. A kind never changes. */
const knownKinds = new RecentMap<string, AddressKind>(MAX_KNOWN_ADDRESSES)

/** `peer` is the address of the connection. `undefined`: the visitor is unknown, so each request is a caller of its own. */
export function visitorAddress(peer: string | undefined, request: HeaderReader): string | undefined {
  if (peer === undefined || isPublic(peer)) return peer

  const forwarded = request.get('X-Forwarded-For') ?? request.get('X-Real-IP')
  if (forwarded === null) return kindOf(peer) === 'loopback' && request.get('Forwarded') === null ? peer : undefined

  // Each proxy appends its own peer. Entries before the last public one are the client's own claims.
  const hops = forwarded.split(',').slice(-MAX_HOPS)
  return hops.map(hop => hop.trim()).findLast(isPublic)
}

/** Calls `address` on first use and remembers the result. A session, each of its copies and `RequestProblems` all need it. */
export function findOnce(address: SessionOptions['address']): () => string | undefined {
  if (typeof address !== 'function') return () => address

  let found: { readonly address: string | undefined } | undefined
  return () => {
    found ??= { address: address() }
    return found.address
  }
}

function isPublic(address: string): boolean {
  return kindOf(address) === 'public'
}

/** `undefined`: the text is no IP address. */
function kindOf(address: string): AddressKind | undefined {
  const known = knownKinds.peek(address)
  if (known !== undefined || isIP(address) === 0) return known

  const family = familyOf(address)
  const kind = LOOPBACK.check(address, family) ? 'loopback' : PRIVATE.check(address, family) ? 'private' : 'public'
  knownKinds.set(address, kind)
  return kind
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return address.includes(':') ? 'ipv6' : 'ipv4'
}

function subnets(...ranges: readonly string[]): BlockList {
  const list = new BlockList()
  for (const [network = '', bits] of ranges.map(range => range.split('/')))
    list.addSubnet(network, Number(bits), familyOf(network))
  return list
}
