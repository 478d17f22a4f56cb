/** What the text of a statement tells about where it may run. This folder needs no driver. */
export { type Classified, Classifier } from './classifier.js'
export type { Statement } from './statement.js'
