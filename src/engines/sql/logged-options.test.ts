import { expect, test } from 'vitest'
import type { Session } from '../../core/session/session.js'
import { originOf } from './logged-options.js'

test.each([
  ['GET /', 'GET /'],
  ['GET /albums/7/photos', 'GET /albums/:id/photos'],
  ['GET /reset/4f9c2ab07de1', 'GET /reset/:id'],
  ['GET /users/ann/photos', 'GET /users/:id/photos'],
  ['GET /users/bob%40example.org.json', 'GET /users/:id'],
  ['GET /%zz', 'GET /%zz'],
  ['GET http://ann:password@example.org/photos#token', 'GET /photos'],
  [undefined, undefined],
])('the log shows %s as %s', (route, origin) => {
  expect(originOf({ needs: { request: { route } }, user: 'ann' } as Session)).toBe(origin)
})
