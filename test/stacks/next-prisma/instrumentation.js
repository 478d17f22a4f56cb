export const register = async () => process.env.NEXT_RUNTIME === 'nodejs' && (await import('./db'))
