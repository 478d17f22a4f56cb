/**
 * Reasons why an object may not be used on a standby. Each completes a sentence that begins with the object's name.
 * Only reasons that other code must recognise are listed here.
 */
export const UNLOGGED = 'is unlogged'
export const READS_UNLOGGED = 'may read an unlogged table'
export const SEQUENCE = 'is a sequence, which runs ahead on a standby'
export const ONE_SERVER = 'is for the primary only, since each server has its own answer'
/** A standby does not refuse a statement that writes on another server. */
export const REMOTE = 'may write on another server'

/**
 * With these reasons, a statement may still be a pure read. But a standby would refuse it, or could return another
 * result than the primary.
 */
const ABOUT_ONE_SERVER: ReadonlySet<string | undefined> = new Set([UNLOGGED, READS_UNLOGGED, SEQUENCE, ONE_SERVER])

export const isAboutOneServer = (obstacle: string | undefined): boolean => ABOUT_ONE_SERVER.has(obstacle)
