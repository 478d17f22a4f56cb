import { expect, test } from 'vitest'
import { ConnectionView } from './connection-view.ts'

const ROW = { database: 'shop', path_setting: 'public', user_name: 'app', has_own_schema: false }
const inZone = (zone: string) => ({ listed: new Map([['timezone', zone]]), chosen: new Set<string>(), named: new Map() })

test('new settings on either side are compared anew', () => {
  const replica = new ConnectionView(ROW, inZone('UTC'))
  const primary = new ConnectionView(ROW, inZone('UTC'))
  expect(replica.differenceFrom(primary)).toBeUndefined()

  const changed = primary.withSettings(inZone('Asia/Tokyo'))
  expect(String(replica.differenceFrom(changed))).toContain('Asia/Tokyo')
  expect(replica.withSettings(inZone('Asia/Tokyo')).differenceFrom(changed)).toBeUndefined()
})
