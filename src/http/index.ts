/** The entry point `tidemark/http`: tokens for frameworks without a middleware of their own, and between services. */
export { type BaggageOptions, type TokenBaggage, tokenBaggage } from './baggage.js'
export { REPLACES_SUFFIX, TOKEN_HEADER } from './carrier.js'
export type { CookieOptions, SetCookie } from './cookies.js'
export {
  type ApplyOptions,
  type Client,
  type Exchange,
  type ExchangeOptions,
  type HttpDatabase,
  type HttpSession,
  tokenExchange,
  type UserId,
} from './exchange.js'
export type { HeaderReader, HeaderWriter } from './headers.js'
export type { UserOf } from './request-session.js'
export { betweenServices, type ServiceAnswer, type Services, type ServicesOptions } from './services.js'
