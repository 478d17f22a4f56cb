/** What the text of a statement tells about where it may run. This folder needs no driver. */
export { type Classified, Classifier } from './classifier.ts'
export type { Statement } from './statement.ts'
