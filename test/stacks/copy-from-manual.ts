import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type InstalledExample, PROJECT } from '../examples/install-example.ts'

/** Saves the page's code block whose first line is a comment with the file's name. `edit` changes the code first. */
export async function copyFromManual(
  project: InstalledExample,
  page: string,
  file: string,
  edit = (code: string) => code,
): Promise<void> {
  const text = await readFile(join(PROJECT, page), 'utf8')
  const code = text.split(/^```.*\n/m).find(block => block.startsWith(`// ${file}\n`))
  if (code === undefined) throw new Error(`${page} does not show ${file}`)

  const path = join(project.directory, file)
  await mkdir(dirname(path), { recursive: true })
  await writeFile(path, edit(code))
}
