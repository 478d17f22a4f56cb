import { ReservedPorts } from './reserved-ports.ts'

const ofThisProcess = new ReservedPorts()

/** A free TCP port of 127.0.0.1, which stays reserved until this process ends. */
export function freePort(): Promise<number> {
  return ofThisProcess.reserveAny()
}
