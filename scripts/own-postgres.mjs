// Lets this checkout's tests, demo and benchmarks find the PostgreSQL and the MySQL that `npm run setup:servers` may have put below
// `.tmp`. Their folders are the last ones on the search path, so they replace no program of this machine.
import { delimiter } from 'node:path'
import { fileURLToPath } from 'node:url'

const own = ['postgresql', 'mysql'].map(name => fileURLToPath(new URL(`../.tmp/${name}/bin`, import.meta.url)))
const folders = (process.env.PATH ?? '').split(delimiter)
process.env.PATH = [...folders, ...own.filter(folder => !folders.includes(folder))].join(delimiter)
