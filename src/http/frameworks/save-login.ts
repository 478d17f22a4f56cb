/**
 * For applications with express-session: saves a changed login (the object `req.session`) before the response's
 * headers are sent.
 *
 * express-session itself saves the login while the response ends, when the headers have been sent. That has two
 * drawbacks. The token in the headers does not cover the write of the login. And a browser that follows a redirect
 * may come back before the login is saved.
 *
 * After an early save, express-session would save a login with a new id once more. That would cost a second write for
 * each login. If this second write failed, Express would cut the connection of a client that already has its answer.
 * So the second save is suppressed. So is the touch that would follow, which could write over the next request's change.
 */
import type { NextFunction, Request, Response } from 'express'
import { publish } from '../../core/events/events.ts'
import type { HttpDatabase, RequestSession } from '../exchange.ts'
import { endingSession } from './ending-session.ts'
import { type Done, isExpired, type Login, type LoginStore, sessionForTouch, writeInSession } from './login-store.ts'
import { noteEnd } from './node-headers.ts'

/** The properties that express-session adds to a request. */
interface LoginRequest {
  readonly session?: Login | null
  sessionStore?: LoginStore
}

/** The arguments that Express gives to a middleware. */
interface MiddlewareCall {
  readonly req: Request
  readonly res: Response
  readonly next: NextFunction
}

/** One save of a login. When the store has answered, `text` is the login that was saved, and `error` the store's error. */
interface Save {
  text?: string
  error?: unknown
}

type End = (...args: unknown[]) => Response

/** Marks a response that saves the login first, in case the middleware runs twice. A WeakSet would slow garbage collection. */
const SAVES_LOGIN = Symbol('tidemark: saves the login first')

/**
 * Call this when express-session has read the login. From then on, a changed login is saved before the response
 * ends.
 *
 * If it cannot be saved, the result depends on the request:
 *
 * - A GET or HEAD request gets its response all the same, and a warning is published. So does any response with
 *   an error status.
 * - Any other request goes to the application's error handlers, because the client must not take it for done.
 */
export function saveLoginFirst(db: HttpDatabase, session: RequestSession, call: MiddlewareCall): void {
  const { session: login, sessionStore: store } = call.req as unknown as LoginRequest
  if (!login || store === undefined || SAVES_LOGIN in call.res) return
  Reflect.set(call.res, SAVES_LOGIN, true)
  new LoginSaver(db, session, call, login, store).install()
}

/** Holds back the end of one response until its login is saved. */
class LoginSaver {
  readonly #db: HttpDatabase
  readonly #session: RequestSession
  readonly #call: MiddlewareCall
  readonly #request: LoginRequest
  readonly #store: LoginStore
  /** The same store, but it records each save in `#lastSave`. */
  readonly #watchedStore: LoginStore
  readonly #originalEnd: End
  readonly #loadedContent: string
  /** The last save of the login during this request, by the application or by this class. */
  #lastSave: Save | undefined
  /**
   * The arguments of `res.end` while the login is being saved. An error handler may end the response again
   * meanwhile; then its arguments count.
   */
  #heldArguments: unknown[] | undefined
  /** Whether this class has just stored the login's lifetime. */
  #isTouched = false

  constructor(db: HttpDatabase, session: RequestSession, call: MiddlewareCall, login: Login, store: LoginStore) {
    this.#db = db
    this.#session = session
    this.#call = call
    this.#request = call.req as unknown as LoginRequest
    this.#store = store
    this.#watchedStore = withSet(store, this.#save.bind(this))
    this.#originalEnd = call.res.end.bind(call.res) as End
    this.#loadedContent = contentOf(login)
  }

  /** Replaces the request's store and the response's `end`. */
  install(): void {
    this.#request.sessionStore = this.#watchedStore
    this.#call.res.end = this.#endWhenSaved.bind(this) as Response['end']
  }

  #save(id: string, login: Login, done: Done): void {
    const text = textOf(login)
    const save: Save = {}
    this.#lastSave = save
    const answered: Done = error => {
      Object.assign(save, { text, error })
      done(error)
    }
    writeInSession(this.#session, saved => this.#store.set(id, login, saved), answered)
  }

  #endWhenSaved(...args: unknown[]): Response {
    const { res } = this.#call
    if (this.#heldArguments !== undefined) {
      this.#heldArguments = args
      return res
    }
    const login = this.#request.session
    if (!login || res.headersSent) return this.#end(args)

    if (this.#isChanged(login)) {
      // Saving a login also extends its life, as in express-session.
      login.touch()
      login.save(this.#holdEnd(args))
      return res
    }

    const { touch } = this.#store
    if (!isExpired(login) || typeof touch !== 'function') return this.#endOrFail(args)

    // This touch is a logout. If the next page still found the login, its own touch would renew it.
    writeInSession(this.#session, done => touch.call(this.#store, login.id, login, done), this.#holdEnd(args))
    return res
  }

  /** Returns the store's callback, which ends the response. express-session repeats a failed touch, and reports its error. */
  #holdEnd(args: unknown[]): Done {
    this.#heldArguments = args
    return error => {
      const latest = this.#heldArguments!
      this.#heldArguments = undefined
      this.#isTouched = !error
      this.#endOrFail(latest)
    }
  }

  /**
   * A changed cookie alone does not count as a change, as in express-session. But after the application has saved a
   * new login, express-session would also save a later change of its cookie.
   */
  #isChanged(login: Login): boolean {
    return this.#lastSave === undefined ? contentOf(login) !== this.#loadedContent : textOf(login) !== this.#lastSave.text
  }

  #endOrFail(args: unknown[]): Response {
    const { req, res, next } = this.#call
    const error = this.#lastSave?.error
    if (error) {
      this.#lastSave!.error = undefined // reported only once
      if (!/^(GET|HEAD)$/.test(req.method) && res.statusCode < 400) {
        next(error)
        return res
      }
      publish('tidemark:warning', () => ({ db: this.#session.db, message: 'a changed login was not saved', cause: error }))
    }
    return this.#end(args)
  }

  #end(args: unknown[]): Response {
    noteEnd(this.#call.res)
    const request = this.#request
    const isSaved = request.session && this.#lastSave !== undefined && this.#lastSave.text === textOf(request.session)
    request.sessionStore = isSaved ? withSet(this.#store, (_id, _login, done) => done()) : this.#store

    const runEnding = endingSession(this.#db, this.#session, this.#call.res)
    const restoreTouch = this.#touchWithoutWaiting(runEnding)
    try {
      return runEnding(() => this.#originalEnd(...args))
    } finally {
      restoreTouch?.()
      request.sessionStore = this.#watchedStore
    }
  }

  /**
   * Lets the store's `touch` wait for no replica, until the returned function is called. That must not apply to all of `end`,
   * which may also save or destroy a login, and runs other middleware. express-session calls `touch` on the store itself, which
   * all requests share, but it does so synchronously.
   */
  #touchWithoutWaiting(runEnding: RequestSession['run']): (() => void) | undefined {
    const store = this.#store
    const { touch } = store
    if (typeof touch !== 'function') return undefined

    const isOwn = Object.hasOwn(store, 'touch')
    Reflect.set(store, 'touch', (id: string, login: Login, done?: Done) => {
      const answered: Done = error => runEnding(() => done?.(error))
      if (this.#isTouched) return answered()

      const send = () => touch.call(store, id, login, answered)
      return isExpired(login) ? runEnding(send) : sessionForTouch(this.#db).run(send)
    })
    return () => (isOwn ? Reflect.set(store, 'touch', touch) : Reflect.deleteProperty(store, 'touch'))
  }
}

/**
 * Returns a login store that works like `store`, but with another method `set`. All other methods run on the
 * original object, because a class may have private members.
 */
function withSet(store: LoginStore, set: LoginStore['set']): LoginStore {
  return new Proxy(store, {
    get(target, name) {
      if (name === 'set') return set
      const value: unknown = Reflect.get(target, name)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}

/** The whole login as a string, to find out whether it has changed. */
function textOf(login: Login): string {
  return JSON.stringify({ ...login, id: login.id })
}

/**
 * The login without its cookie as a string. express-session compares the same content to find out whether a login
 * has changed.
 */
function contentOf(login: Login): string {
  return JSON.stringify({ ...login, id: login.id, cookie: undefined })
}
