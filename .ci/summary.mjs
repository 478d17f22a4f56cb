// Ends the output of `.ci/run`: where the time went, what failed, and the totals. Fails if anything failed or was skipped.
// It is JavaScript so that it also runs after a failed installation or build.
import { existsSync, readFileSync } from 'node:fs'
import { availableParallelism, cpus } from 'node:os'
import { basename, relative } from 'node:path'

const [stepTimes, failedSteps, ...reportFiles] = process.argv.slice(2)
const linesOf = file => readFileSync(file, 'utf8').split('\n').filter(Boolean)
const seconds = value => `${Math.round(value)} s`.padStart(8)
const reports = reportFiles.filter(existsSync).map(file => ({ file, ...JSON.parse(readFileSync(file, 'utf8')) }))

function printSteps() {
  console.log(`Processor: ${availableParallelism()} × ${cpus()[0]?.model ?? 'unknown'}`)
  console.log('Steps (elapsed, CPU):')

  for (const line of linesOf(stepTimes)) {
    const [elapsed, user, system, ...title] = line.split(' ')
    console.log(`${seconds(elapsed)}${seconds(Number(user) + Number(system))}  ${title.join(' ')}`)
  }
}

function printSlowestFiles() {
  const durationOf = ({ startTime, endTime }) => (endTime - startTime) / 1_000
  const files = reports.flatMap(({ testResults }) => testResults).sort((a, b) => durationOf(b) - durationOf(a))

  console.log('The ten slowest files:')
  for (const file of files.slice(0, 10)) console.log(`${seconds(durationOf(file))}  ${relative('.', file.name)}`)
}

/** `message` is an error outside of the file's tests, such as a leak. */
function printProblems({ name, message, assertionResults }) {
  const file = relative('.', name)
  const shorten = text => text.split('\n', 4).join('\n').slice(0, 500)
  if (message) console.log(`FAILED: ${file}\n${shorten(message)}`)

  for (const { status, fullName, failureMessages } of assertionResults) {
    if (status === 'passed') continue
    console.log(`${status.toUpperCase()}: ${file}: ${fullName}`)
    for (const text of failureMessages) console.log(shorten(text))
  }
}

printSteps()
printSlowestFiles()

const failures = [...linesOf(failedSteps), ...reportFiles.filter(file => !existsSync(file)).map(file => `${file} is missing`)]
for (const title of failures) console.log(`FAILED: ${title}`)

let [passed, failed, skipped] = [0, failures.length, 0]
for (const { file, numTotalTests, numPassedTests, numFailedTests, testResults } of reports) {
  testResults.forEach(printProblems)
  console.log(`${basename(file, '.json')}: ${numTotalTests} tests in ${testResults.length} files`)

  passed += numPassedTests
  skipped += numTotalTests - numPassedTests - numFailedTests
  // Failed tests count one by one, instead of their step.
  failed += Math.max(0, numFailedTests - 1)
}

console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`)
process.exitCode = failed + skipped === 0 ? 0 : 1
