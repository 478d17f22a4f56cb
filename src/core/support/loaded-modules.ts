import { Module } from 'node:module'

/** The CommonJS modules that this process has loaded, by path. Modules within a bundle are not among them. */
export function loadedModules(): NodeJS.Dict<NodeJS.Module> {
  try {
    return Module.createRequire(process.execPath).cache ?? {}
  } catch {
    // Not every runtime has a module loader.
    return {}
  }
}
