import { expect, test } from 'vitest'
import type { Session } from '../../../modes/sessions/session/session.ts'
import { originOf } from './logged-options.ts'

test.each([
  ['GET /', 'GET /'],
  ['GET /albums/7/photos', 'GET /albums/:id/photos'],
  ['GET /reset/4f9c2ab07de1', 'GET /reset/:id'],
  ['GET /users/ann/photos', 'GET /users/:id/photos'],
  ['GET /users/bob%40example.org.json', 'GET /users/:id'],
  ['GET /%zz', 'GET /:id'],
  ['GET /reset/qHwULmZx_TrbKcVdPn-Ya', 'GET /reset/:id'],
  ['GET /reset/qhwulmzxtrbkcvdp/confirm', 'GET /reset/:id/confirm'],
  ['GET /reset/correct-horse-battery-staple', 'GET /reset/:id'],
  ['GET /invite/aBcDeF', 'GET /invite/:id'],
  ['GET /invite/a1b2c3', 'GET /invite/:id'],
  ['GET /photos;session=secret', 'GET /:id'],
  ['POST /api/v2/oauth2/forgot-password/', 'POST /api/v2/oauth2/forgot-password/'],
  ['GET /.well-known/security.txt', 'GET /.well-known/security.txt'],
  ['GET http://ann:password@example.org/photos#token', 'GET /photos'],
  [undefined, undefined],
])('the log shows %s as %s', (route, origin) => {
  expect(originOf({ needs: { request: { route } }, user: 'ann' } as Session)).toBe(origin)
})
