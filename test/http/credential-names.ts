/** What every middleware must take for credentials, and what it must not. */
export const LOGINS = {
  headers: [
    'Authorization',
    'X-API-Key',
    'API-Key',
    'ApiKey',
    'X-Auth-Token',
    'X-Access-Token',
    'X-Redmine-API-Key',
    'PRIVATE-TOKEN',
    'X-Hasura-Admin-Secret',
    'X-Statuspage-Key',
    'X-Nextcloud-Token',
    'X-Session-Id',
    'Cf-Access-Jwt-Assertion',
  ],
  queries: ['key=a', 'page=2&access_token=a', 'apiKey=a', 'api%5F%6Bey=a', 'auth=a'],
} as const

export const NO_LOGINS = {
  headers: ['Sec-WebSocket-Key', 'Idempotency-Key', 'X-CSRFToken', 'X-XSRF-TOKEN', 'Tidemark-Token', 'X-Vercel-OIDC-Token'],
  queries: [
    'pageToken=a',
    'nextPageToken=a',
    'next_page_token=a',
    'continuation-token=a',
    'sort_key=a',
    'author=a',
    'keyword=a',
    'q=token',
    'key=',
  ],
} as const
