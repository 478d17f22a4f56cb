import { execFileSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Signs a certificate for 127.0.0.1 with its own key. `kind`: the options of `openssl req` for the key and the hash. */
export function selfSigned(directory: string, name: string, kind = '-newkey ec -pkeyopt ec_paramgen_curve:P-256 -sha384') {
  const [keyFile, certFile] = [join(directory, `${name}.key`), join(directory, `${name}.crt`)]
  const options = `req -x509 ${kind} -nodes -days 2 -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`
  execFileSync('openssl', [...options.split(' '), '-keyout', keyFile, '-out', certFile], { stdio: 'pipe' })
  chmodSync(certFile, 0o644)
  return { keyFile, certFile, key: readFileSync(keyFile), cert: readFileSync(certFile) }
}
