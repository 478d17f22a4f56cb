/** The Fetch API's `Headers`, or any object with the same methods. */
export interface HeaderReader {
  get(name: string): string | null
  /**
   * The names of all headers. Without this method, only `Authorization` and the most common API key headers are recognized as
   * credentials.
   */
  keys?(): Iterable<string>
}
export interface HeaderWriter extends HeaderReader {
  set(name: string, value: string): void
  append(name: string, value: string): void
}

/** One header of a response. */
export type Line = readonly [name: string, value: string]
