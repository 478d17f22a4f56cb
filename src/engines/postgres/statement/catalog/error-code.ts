/** The SQLSTATE of a server's error. Empty for anything else. */
export function codeOf(error: unknown): string {
  return error instanceof Error ? String((error as { readonly code?: unknown }).code) : ''
}
