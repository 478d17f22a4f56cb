/**
 * PostgreSQL's own SQL parser, from the npm package `libpg-query`. The build puts the parser's code in place of this
 * file (`scripts/embed-files.mjs`).
 */
export { loadModule, parseSync, SqlError, scanSync } from 'libpg-query'
