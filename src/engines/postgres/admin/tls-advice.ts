/** `pg` reads the TLS options of a URL more strictly than libpq, so a URL that works with psql or the proxy may fail here. */

const UNTRUSTED_CERTIFICATE = /self.signed certificate|unable to (verify|get) .*certificate/i
const OTHER_HOST = /does not match certificate's/i
const SYSTEM_AS_FILE = /ENOENT.*'system'/

const STRICTER = 'Unlike psql and the proxy, this command and the library verify the certificate even with sslmode=require'
const WITHOUT_VERIFYING = 'To encrypt without verifying, use sslmode=no-verify'

/** Returns what to change in the URL after this connection error, or `undefined` if the error has another cause. */
export function tlsAdvice(message: string): string | undefined {
  if (UNTRUSTED_CERTIFICATE.test(message))
    return `add sslrootcert=FILE to the URL, with the CA that signed the server's certificate. ${STRICTER}. ${WITHOUT_VERIFYING}`
  if (OTHER_HOST.test(message)) return `use a host name from the server's certificate. ${STRICTER}. ${WITHOUT_VERIFYING}`
  if (SYSTEM_AS_FILE.test(message)) return 'replace sslrootcert=system with sslmode=verify-full, which trusts the well-known CAs'
  return undefined
}
