/** The Fetch API's `Headers`, or any object with the same method. */
export interface HeaderReader {
  get(name: string): string | null
}
export interface HeaderWriter extends HeaderReader {
  set(name: string, value: string): void
  append(name: string, value: string): void
}
