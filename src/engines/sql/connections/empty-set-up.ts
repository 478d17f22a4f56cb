/** A method of an adapter's setup hook, which says whether the ORM has no hook at present. That saves each reset a round trip. */
export const IS_EMPTY = Symbol('is empty')
