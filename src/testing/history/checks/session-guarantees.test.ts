import { describe, expect, test } from 'vitest'
import { Script } from '../../../../test/support/histories.ts'
import { checkHistory } from '../check-history.ts'
import { RULE_NAMES, type RuleName } from '../rules.ts'

type Play = (script: Script) => void

/** The names of the rules that a history breaks, each once. */
async function broken(play: Play): Promise<RuleName[]> {
  const script = new Script()
  play(script)
  const { violations } = await checkHistory(script.records)
  return [...new Set(violations.map(({ rule }) => rule))]
}

async function undecided(play: Play): Promise<RuleName[]> {
  const script = new Script()
  play(script)
  const { rules } = await checkHistory(script.records)
  return RULE_NAMES.filter(rule => rules[rule].verdict === 'not-decidable')
}

describe('read your writes', () => {
  // Terry et al. 1994, section 3.1: "users often find that their new password is not accepted".
  const changePassword = (s: Script) => {
    s.write('ada', 'password', 'old', null)
    s.write('ada', 'password', 'new', 'old')
  }

  test.each<[string, RuleName[], Play]>([
    ['a changed password is the one that counts', [], s => s.read('ada', 'password', 'new')],
    ['a changed password is not known where one logs in', ['read-your-writes'], s => s.read('ada', 'password', 'old')],
    ['a store that has nothing yet', ['read-your-writes'], s => s.read('ada', 'password', null)],
    ['somebody else may still see the old one', [], s => s.read('bob', 'password', 'old')],
    ['a caller that wants no guarantee', [], s => s.read('ada', 'password', 'old', { asked: 'eventual' })],
    [
      'an answer that says that it is eventual',
      [],
      s => s.read('ada', 'password', 'old', { achieved: 'eventual', mayDegrade: true }),
    ],
  ])('%s', async (_, rules, read) => {
    expect(
      await broken(s => {
        changePassword(s)
        read(s)
      }),
    ).toEqual(rules)
  })

  test('another user’s later write includes the write if it replaced it, and not if it replaced an older value', async () => {
    const play = (prev: string) => (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.write('bob', 'x', 'b1', prev)
      s.read('ada', 'x', 'b1')
    }
    expect(await broken(play('a1'))).toEqual([])
    const beside = (s: Script) => {
      s.version('x', 'v0', null)
      s.write('ada', 'x', 'a1', 'v0')
      s.write('bob', 'x', 'b1', 'v0')
      s.read('ada', 'x', 'b1')
    }
    expect(await broken(beside)).toEqual(['read-your-writes'])
  })

  test('a write without an answer, or one that is still running, may be visible or not', async () => {
    const play = (value: string | null) => (s: Script) => {
      s.write('ada', 'x', 'a1', undefined, { status: 'unknown' })
      s.read('ada', 'x', value)
    }
    expect(await broken(play(null))).toEqual([])
    expect(await broken(play('a1'))).toEqual([])
    expect(
      await broken(s => {
        s.write('ada', 'x', 'a1', null, { start: 0, end: 10 })
        s.read('ada', 'x', null, { start: 5, end: 12 })
      }),
    ).toEqual([])
  })

  test('devices of one user: a read after the other device’s write must show it, an overlapping read need not', async () => {
    const play = (start: number) => (s: Script) => {
      s.write('ada', 'x', 'from the phone', null, { start: 0, end: 10 })
      s.read('ada', 'x', null, { start, end: 20 })
    }
    expect(await broken(play(9.999))).toEqual([])
    expect(await broken(play(10))).toEqual(['read-your-writes'])
  })

  test('two instants at the same time are concurrent', async () => {
    expect(
      await broken(s => {
        s.write('ada', 'x', 'a1', null, { start: 5, end: 5 })
        s.read('ada', 'x', null, { start: 5, end: 5 })
      }),
    ).toEqual([])
  })
})

describe('monotonic reads', () => {
  test('messages that were listed can be opened (Terry et al. 1994, section 3.2), and do not go away', async () => {
    const play = (opened: string | null, achieved?: 'read-your-writes') => (s: Script) => {
      s.write('bob', 'inbox', 'one message', null)
      s.write('cleo', 'inbox', 'two messages', 'one message')
      s.read('ada', 'inbox', 'two messages')
      s.read('ada', 'inbox', opened, achieved && { asked: achieved })
    }
    expect(await broken(play('two messages'))).toEqual([])
    expect(await broken(play('one message'))).toEqual(['monotonic-reads'])
    expect(await broken(play(null))).toEqual(['monotonic-reads'])
    // A session with read-your-writes has no guarantee about its earlier reads.
    expect(await broken(play(null, 'read-your-writes'))).toEqual([])
  })

  test('a version from a read without this guarantee may disappear again', async () => {
    expect(
      await broken(s => {
        s.write('bob', 'x', 'b1', null)
        s.read('ada', 'x', 'b1', { asked: 'read-your-writes' })
        s.read('ada', 'x', null)
      }),
    ).toEqual([])
  })

  test('sessions that see a change one after the other, in turns (Viotti & Vukolić 2016: not linearizable, yet all four hold)', async () => {
    expect(
      await broken(s => {
        s.write('bob', 'x', 'b1', null)
        s.read('ada', 'x', 'b1')
        s.read('cleo', 'x', null)
        s.read('cleo', 'x', 'b1')
      }),
    ).toEqual([])
  })
})

describe('monotonic writes', () => {
  test('a newly saved version of a file does not end up below the older one (Terry et al. 1994, section 3.4)', async () => {
    expect(
      await broken(s => {
        s.write('ada', 'file', 'draft', null)
        s.write('ada', 'file', 'corrected', 'draft')
      }),
    ).toEqual([])
    // The last writer wins, by the servers' clocks.
    expect(
      await broken(s => {
        s.write('ada', 'file', 'draft', 'corrected')
        s.write('ada', 'file', 'corrected', null)
        s.final('file', 'draft')
      }),
    ).toEqual(['monotonic-writes'])
  })

  test('a program arrives only where the library is that it needs (ibid.; N-MW in Bailis et al. 2013)', async () => {
    const play = (library: string | null) => (s: Script) => {
      s.write('ada', 'library', 'library 2', null)
      s.write('ada', 'program', 'needs library 2', null)
      s.snapshot('bob', [
        ['library', library],
        ['program', 'needs library 2'],
      ])
    }
    expect(await broken(play('library 2'))).toEqual([])
    expect(await broken(play(null))).toEqual(['monotonic-writes'])
  })

  test('even if another user has replaced the program since', async () => {
    expect(
      await broken(s => {
        s.write('ada', 'library', 'library 2', null)
        s.write('ada', 'program', 'needs library 2', null)
        s.write('cleo', 'program', 'recompiled', 'needs library 2')
        s.snapshot('bob', [
          ['library', null],
          ['program', 'recompiled'],
        ])
      }),
    ).toEqual(['monotonic-writes'])
  })
})

describe('writes follow reads', () => {
  test('an answer is seen only where the question is (Terry et al. 1994, section 3.3; MRWD in Bailis et al. 2013)', async () => {
    const play = (question: string | null) => (s: Script) => {
      s.write('ada', 'question', 'why?', null)
      s.read('bob', 'question', 'why?')
      s.write('bob', 'answer', 'because', null)
      s.snapshot('cleo', [
        ['question', question],
        ['answer', 'because'],
      ])
    }
    expect(await broken(play('why?'))).toEqual([])
    expect(await broken(play(null))).toEqual(['writes-follow-reads'])
  })

  test('a correction replaces the version that was read', async () => {
    const play = (prev: string | null) => (s: Script) => {
      s.write('ada', 'entry', 'wrong', null)
      s.read('bob', 'entry', 'wrong')
      s.write('bob', 'entry', 'right', prev)
    }
    expect(await broken(play('wrong'))).toEqual([])
    expect(await broken(play(null))).toEqual(['writes-follow-reads'])
  })
})

describe('anomalies that are not serializable and break no rule (Bailis et al. 2013)', () => {
  test.each<[string, Play]>([
    [
      'a lost update',
      s => {
        s.version('x', 'v0', null)
        s.transaction('ada', { reads: [['x', 'v0']], writes: [['x', 'a1', 'v0']] }, { start: 0, end: 9 })
        s.transaction('bob', { reads: [['x', 'v0']], writes: [['x', 'b1', 'a1']] }, { start: 1, end: 10 })
      },
    ],
    [
      'write skew',
      s => {
        s.transaction('ada', { reads: [['y', null]], writes: [['x', 'a1', null]] }, { start: 0, end: 9 })
        s.transaction('bob', { reads: [['x', null]], writes: [['y', 'b1', null]] }, { start: 1, end: 10 })
      },
    ],
    [
      'a long fork: two readers see two writes in opposite orders',
      s => {
        s.write('ada', 'x', 'a1', null)
        s.write('bob', 'y', 'b1', null)
        s.snapshot('cleo', [
          ['x', 'a1'],
          ['y', null],
        ])
        s.snapshot('dora', [
          ['x', null],
          ['y', 'b1'],
        ])
      },
    ],
  ])('%s', async (_, play) => expect(await broken(play)).toEqual([]))
})

describe('a failover that loses the newest writes', () => {
  /** A primary acknowledges Ada's write and dies with it. Bob writes to the next primary. */
  const failover = (s: Script) => {
    s.version('x', 'v0', null)
    s.write('ada', 'x', 'lost', 'v0')
    s.write('bob', 'x', 'b1', 'v0')
    s.final('x', 'b1')
  }

  test('a lost write without a report breaks both rules', async () => {
    expect(
      await broken(s => {
        failover(s)
        s.read('ada', 'x', 'b1')
      }),
    ).toEqual(['read-your-writes', 'lost-writes-reported'])
  })

  test.each<[string, Play]>([
    ['by the read itself', s => s.read('ada', 'x', 'b1', { reportsLoss: true })],
    [
      'by an error before it',
      s => {
        s.snapshot('ada', [], { status: 'failed', reportsLoss: true })
        s.read('ada', 'x', 'b1')
      },
    ],
    [
      'on another device, at the same time',
      s => {
        s.read('ada', 'y', null, { start: 20, end: 30, reportsLoss: true })
        s.read('ada', 'x', 'b1', { start: 19, end: 21 })
      },
    ],
  ])('a loss that is reported %s is no violation', async (_, read) => {
    expect(
      await broken(s => {
        failover(s)
        read(s)
      }),
    ).toEqual([])
  })

  test('a later report does not excuse a read in between, and a report from before the write excuses nothing', async () => {
    expect(
      await broken(s => {
        failover(s)
        s.read('ada', 'x', 'b1')
        s.read('ada', 'x', 'b1', { reportsLoss: true })
      }),
    ).toEqual(['read-your-writes'])
    expect(
      await broken(s => {
        s.read('ada', 'x', null, { reportsLoss: true, asked: 'eventual' })
        failover(s)
        s.read('ada', 'x', 'b1')
      }),
    ).toEqual(['read-your-writes', 'lost-writes-reported'])
  })

  test('a write that reports an earlier loss does not excuse the loss of itself', async () => {
    expect(
      await broken(s => {
        s.version('x', 'v0', null)
        s.write('ada', 'x', 'lost', 'v0', { reportsLoss: true })
        s.final('x', 'v0')
        s.read('ada', 'x', 'v0')
      }),
    ).toEqual(['read-your-writes', 'lost-writes-reported'])
  })

  test('a report excuses only lost writes', async () => {
    expect(
      await broken(s => {
        s.write('ada', 'x', 'a1', null)
        s.final('x', 'a1')
        s.read('ada', 'x', null, { reportsLoss: true })
      }),
    ).toEqual(['read-your-writes'])
  })

  test('a server that was cut off may still show the lost branch and later writes on it', async () => {
    expect(
      await broken(s => {
        failover(s)
        s.write('cleo', 'x', 'lost too', 'lost')
        s.read('ada', 'x', 'lost too')
        s.read('ada', 'x', 'b1', { reportsLoss: true })
      }),
    ).toEqual([])
  })

  test('a session that has read the lost write with monotonic reads needs a report, too', async () => {
    const play = (reportsLoss: boolean) => (s: Script) => {
      s.version('x', 'v0', null)
      s.write('ada', 'x', 'lost', 'v0')
      s.read('cleo', 'x', 'lost')
      s.write('bob', 'x', 'b1', 'v0')
      s.final('x', 'b1')
      s.read('cleo', 'x', 'b1', { reportsLoss })
    }
    expect(await broken(play(false))).toEqual(['monotonic-reads'])
    expect(await broken(play(true))).toEqual([])
  })

  test('a write that was reported as lost, and then read again, must not disappear again', async () => {
    const play = (again: boolean) => (s: Script) => {
      s.version('x', 'v0', null)
      s.write('bob', 'x', 'lost', 'v0')
      s.final('x', 'v0')
      s.read('ada', 'x', 'lost')
      s.read('ada', 'y', null, { reportsLoss: true })
      if (again) s.read('ada', 'x', 'lost')
      s.read('ada', 'x', 'v0')
    }
    expect(await broken(play(false))).toEqual([])
    expect(await broken(play(true))).toEqual(['monotonic-reads'])
  })

  test('many lost writes in a row, before and after a report', async () => {
    const play = (last: number) => (s: Script) => {
      s.version('x', 'v0', null)
      for (let i = 1; i <= 100; i++) s.write('ada', 'x', `lost ${i}`, i === 1 ? 'v0' : `lost ${i - 1}`)
      s.read('ada', 'x', 'v0', { reportsLoss: true })
      for (let i = 1; i <= 100; i++) s.write('ada', 'x', `a${i}`, i === 1 ? 'v0' : `a${i - 1}`)
      s.final('x', 'a100')
      s.read('ada', 'x', `a${last}`)
    }
    expect(await broken(play(100))).toEqual([])
    expect(await undecided(play(100))).toEqual([])
    expect(await broken(play(99))).toEqual(['read-your-writes'])
  })
})

describe('facts that a history lacks', () => {
  test('without the replaced value, it is undecided whether another value includes the write', async () => {
    const play = (s: Script) => {
      s.write('ada', 'x', 'a1')
      s.write('bob', 'x', 'b1')
      s.read('ada', 'x', 'b1')
    }
    expect(await broken(play)).toEqual([])
    expect(await undecided(play)).toEqual(['read-your-writes'])
  })

  test('a value from before the write began certainly does not include it', async () => {
    expect(
      await broken(s => {
        s.write('bob', 'x', 'b1')
        s.write('ada', 'x', 'a1')
        s.read('ada', 'x', 'b1')
      }),
    ).toEqual(['read-your-writes'])
  })

  test('a version record decides it', async () => {
    const play = (prev: string | null) => (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.write('bob', 'x', 'b1')
      s.version('x', 'b1', prev)
      s.read('ada', 'x', 'b1')
    }
    expect(await broken(play('a1'))).toEqual([])
    expect(await broken(play(null))).toEqual(['read-your-writes'])
  })

  test('a session with a report of a loss, in a history without final values', async () => {
    const play = (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.read('ada', 'x', null, { reportsLoss: true })
    }
    expect(await broken(play)).toEqual([])
    expect(await undecided(play)).toEqual(['read-your-writes'])
  })

  test('a snapshot that misses a write, with another key that has had very many writes since', async () => {
    const play = (often: number) => (s: Script) => {
      s.write('ada', 'library', 'library 2', null)
      s.write('ada', 'program', 'build 0', null)
      for (let i = 1; i <= often; i++) s.write('bob', 'program', `build ${i}`, `build ${i - 1}`)
      s.snapshot(
        'cleo',
        [
          ['library', null],
          ['program', `build ${often}`],
        ],
        { asked: 'eventual' },
      )
    }
    expect(await broken(play(30))).toEqual(['monotonic-writes'])
    expect(await undecided(play(30))).toEqual([])
    expect(await broken(play(40))).toEqual([])
    expect(await undecided(play(40))).toEqual(['monotonic-writes', 'writes-follow-reads'])
  })

  test('any number of writes is no problem if their writers cannot have known the missing write', async () => {
    const play = (library: string) => (s: Script) => {
      for (let i = 0; i < 100; i++) s.write('bob', 'program', `build ${i}`, i === 0 ? null : `build ${i - 1}`)
      s.write('ada', 'library', 'library 1', null)
      s.write('ada', 'library', 'library 2', 'library 1')
      s.write('ada', 'program', 'build 100', 'build 99')
      s.snapshot(
        'cleo',
        [
          ['library', library],
          ['program', 'build 100'],
        ],
        { asked: 'eventual' },
      )
    }
    expect(await broken(play('library 1'))).toEqual(['monotonic-writes'])
    expect(await broken(play('library 2'))).toEqual([])
    expect(await undecided(play('library 2'))).toEqual([])
  })
})

describe("an author's own cache", () => {
  const fromOwnCache = { fromOwnCache: true, asked: 'eventual' } as const

  test('shows values that the session wrote, or had read from outside the cache before', async () => {
    expect(
      await broken(s => {
        s.write('ada', 'x', 'a1', null)
        s.read('ada', 'x', 'a1', fromOwnCache)
        s.read('bob', 'x', 'a1')
        s.read('bob', 'x', 'a1', fromOwnCache)
        s.read('bob', 'x', 'a1')
      }),
    ).toEqual([])
  })

  test('must not show values that the session knows only from the cache, or not at all', async () => {
    const play = (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.read('cleo', 'x', 'a1')
      s.read('bob', 'x', 'a1', fromOwnCache)
      s.read('bob', 'x', 'a1', fromOwnCache)
    }
    const script = new Script()
    play(script)
    const { rules } = await checkHistory(script.records)
    expect(rules['own-cache-isolated']).toMatchObject({ checked: 2, violations: 2 })
    expect(await broken(play)).toEqual(['own-cache-isolated'])
  })
})

test('a gauge may reach its bound, but not exceed it', async () => {
  const play = (value: number) => (s: Script) => {
    s.records.push({ type: 'gauge', name: 'parked reads', value, bound: 10 })
  }
  expect(await broken(play(10))).toEqual([])
  expect(await broken(play(11))).toEqual(['bounds-kept'])
})

describe('latest', () => {
  const latest = { asked: 'latest' } as const

  test("a read must show another session's acknowledged write", async () => {
    const play = (shown: string | null, asked: 'latest' | 'monotonic-reads') => (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.read('bob', 'x', shown, { asked })
    }
    expect(await broken(play(null, 'latest'))).toEqual(['latest'])
    expect(await broken(play('a1', 'latest'))).toEqual([])
    expect(await broken(play(null, 'monotonic-reads'))).toEqual([])
  })

  test.each([{ status: 'unknown' }, { end: 100 }] as const)('it need not show a write with %j', async extra => {
    const play = (s: Script) => {
      s.write('ada', 'x', 'a1', null, extra)
      s.read('bob', 'x', null, latest)
    }
    expect(await broken(play)).toEqual([])
  })

  test('it may lack a write that a failover lost, but not the one before', async () => {
    const play = (shown: string | null) => (s: Script) => {
      s.write('ada', 'x', 'a1', null)
      s.write('cleo', 'x', 'c1', 'a1')
      s.read('bob', 'x', shown, latest)
      s.final('x', 'a1')
    }
    expect(await broken(play('a1'))).toEqual([])
    expect(await broken(play(null))).toEqual(['latest'])
  })

  test('it is monotonic only for a client that requested monotonic reads', async () => {
    const play = (asked: 'latest' | 'monotonic-reads') => (s: Script) => {
      s.write('ada', 'x', 'a1', null, { end: 100 })
      s.read('bob', 'x', 'a1', { asked, achieved: 'latest' })
      s.read('bob', 'x', null, { asked, achieved: 'latest' })
    }
    expect(await broken(play('latest'))).toEqual([])
    expect(await broken(play('monotonic-reads'))).toEqual(['monotonic-reads'])
  })
})

test('only the requested rules are checked', async () => {
  const script = new Script()
  script.write('ada', 'x', 'a1', null)
  script.read('ada', 'x', null)
  const { ok, rules, violations } = await checkHistory(script.records, { rules: ['monotonic-reads'] })
  expect({ ok, violations }).toEqual({ ok: true, violations: [] })
  expect(rules['read-your-writes']).toEqual({ verdict: 'holds', checked: 0, violations: 0, undecided: 0 })
})
